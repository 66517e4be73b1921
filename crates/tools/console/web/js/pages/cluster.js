// The start page: health of the cluster, brokers and controllers.

import { backupFact, loadBackup } from "../backup-state.js";
import { balancerFact, balancerSection } from "../balancer-state.js";
import { periodButtons, rateChart } from "../chart.js";
import { diskMeter, fullest } from "../disks.js";
import { ago, byteRate, bytes, clock, count, duration, plural, rate } from "../format.js";
import { fact, heading } from "../heading.js";
import { loadMirrors } from "../mirror-state.js";
import { empty, part } from "../notice.js";
import { problemList, problemsOf } from "../problems.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { trendColumn, writtenColumn } from "../trend.js";
import { h } from "../view.js";
import { groupTable } from "./groups.js";

/** Number of lagging groups that are listed. */
const GROUPS_SHOWN = 5;
const REQUESTS_SHOWN = 5;

export const clusterPage = {
  title: () => "Cluster",
  refreshEvery: 2000,
  load: (page, fetch) => ({
    cluster: fetch("cluster"),
    traffic: fetch("traffic"),
    behind: fetch("groups", { behind: "true", sort: "lag", order: "desc", per_page: GROUPS_SHOWN }),
    slow: fetch("slow-requests", { sort: "took_ms", order: "desc", per_page: REQUESTS_SHOWN }),
    brokers: fetch("brokers", listQuery(page, { sort: "id" })),
    backup: loadBackup(page, fetch),
    mirrors: loadMirrors(fetch, { per_page: 1 }),
    ...(session.services.includes("connect") && { connect: fetch("connect") }),
  }),
  view: (page) => [
    !(page.data.cluster && isLoaded(page)) && heading({ title: "Cluster" }, page),
    part(page, "cluster", (cluster) => isLoaded(page) && overview(page, cluster)),
    isLoaded(page) && [
      balancerSection(page.data.cluster?.balancer),
      page.data.cluster && traffic(page, page.data.traffic),
      page.data.behind?.total > 0 && behind(page.data.behind),
      part(page, "brokers", (list) => brokers(page, list)),
      page.data.slow?.total > 0 && slowRequests(page.data.slow),
      page.data.cluster && controllers(page.data.cluster.controllers),
    ],
  ],
};

/** The page appears when these parts have arrived, so that nothing moves afterwards. */
const isLoaded = (page) => ["cluster", "brokers", "behind"].every((part) => part in page.data || part in page.failures);

function overview(page, cluster) {
  const problems = problemsOf(
    cluster,
    page.data.brokers?.items ?? [],
    page.data.connect?.clusters,
    page.data.mirrors?.mirrors,
  );
  const behind = page.data.behind?.total ?? 0;
  const crossRack = page.data.traffic?.bytes_cross_rack;
  const needsAttention = problems.some((problem) => problem.level === "bad");
  const title = page.late.has("cluster")
    ? `Waiting for the cluster, as of ${clock(cluster.as_of)}`
    : page.failures.cluster || (page.old.has("cluster") && !needsAttention)
      ? `As of ${clock(cluster.as_of)}`
      : needsAttention
        ? "The cluster needs attention"
        : problems.length > 0
          ? `The cluster is healthy, with ${plural(problems.length, "warning")}`
          : behind > 0
            ? `${plural(behind, "consumer group falls", "consumer groups fall")} behind`
            : "The cluster is healthy";
  return h(
    "header",
    { class: "overview" },
    h("h1", { tabindex: "-1" }, title),
    problemList(problems),
    h(
      "dl",
      { class: "facts" },
      fact(
        "Brokers up",
        `${cluster.brokers - cluster.brokers_down.length} of ${cluster.brokers}`,
        cluster.brokers_down.length > 0,
      ),
      fact("Topics", h("a", { href: address(["topics"]) }, count(cluster.topics - cluster.internal_topics))),
      fact("Partitions", count(cluster.partitions)),
      cluster.under_replicated > 0 && fact("Under-replicated", unwell(cluster.under_replicated), true),
      backupFact(page.data.backup, cluster.as_of),
      balancerFact(cluster.balancer),
      crossRack && fact("Traffic between racks", byteRate(crossRack.now)),
    ),
  );
}

/** Charts of the records and bytes of all clients. Not shown to users who may not describe the cluster. */
function traffic(page, traffic) {
  if (page.failures.traffic && !traffic) return null;
  const { since = null, times = [] } = traffic ?? {};
  const series = (name, part, cssClass) => ({ name, class: cssClass, ...(part ?? { now: null, points: [] }) });
  return h(
    "section",
    { class: "charts", "aria-label": "Traffic" },
    rateChart(page, {
      title: "Records",
      since,
      times,
      format: rate,
      series: [
        series("written", traffic?.records_in, "first"),
        series("read by groups", traffic?.records_out, "second"),
      ],
    }),
    rateChart(page, {
      title: "Bytes",
      since,
      times,
      format: byteRate,
      base: 1024,
      series: [
        series("written", traffic?.bytes_in, "first"),
        traffic?.bytes_out && series("read", traffic.bytes_out, "second"),
      ].filter(Boolean),
    }),
    periodButtons(page),
  );
}

function behind(list) {
  return h(
    "section",
    {},
    h("h2", {}, "Groups that fall behind"),
    groupTable(list.items),
    list.total > list.items.length &&
      h(
        "p",
        {},
        h("a", { href: address(["groups"], { behind: "true" }) }, `All ${count(list.total)} groups that fall behind`),
      ),
  );
}

/** `partition` is a name such as orders-3. */
function partitionLink(partition) {
  const topic = partition.slice(0, partition.lastIndexOf("-"));
  return h("a", { class: "row", href: address(["topics", topic, "partitions"]) }, name(partition));
}

function slowRequests(list) {
  const columns = [
    { title: "Took", number: true, cell: (request) => duration(request.took_ms) },
    {
      title: "Request",
      cell: ({ api, partitions }) => [visible(api), partitions.length > 0 && [" ", partitionLink(partitions[0])]],
    },
    { title: "Client", minor: true, cell: (request) => name(request.client_id) },
    { title: "Where the time went", class: "main", cell: (request) => visible(request.explanation) },
    {
      title: "Ended",
      minor: true,
      cell: (request) => h("span", { class: "quiet" }, ago(request.ended_ms, list.as_of)),
    },
  ];
  return h(
    "section",
    {},
    h("h2", {}, "Slowest requests of the last hour"),
    table({ label: "Slowest requests", columns, rows: list.items, key: (request) => JSON.stringify(request) }),
  );
}

const unwell = (partitions) => h("a", { href: address(["topics"], { unwell: "true" }) }, count(partitions));

const STATES = { up: "Up", fenced: "Down", missing: "Missing" };

function brokers(page, list) {
  if (list.total === 0) return empty("No brokers", "Start one with `strom broker`. It then appears here.");
  const columns = [
    {
      title: "Broker",
      sort: "id",
      cell: (broker) => h("a", { class: "row", href: address(["brokers", String(broker.id)]) }, `Broker ${broker.id}`),
    },
    { title: "State", cell: brokerState },
    { title: "Address", minor: true, cell: (broker) => (broker.host ? name(`${broker.host}:${broker.port}`) : "–") },
    list.items.some((broker) => broker.rack) && {
      title: "Rack",
      minor: true,
      cell: (broker) => (broker.rack ? name(broker.rack) : "–"),
    },
    {
      title: "Disk",
      class: "disk",
      cell: (broker) =>
        broker.state === "up"
          ? diskMeter(fullest(broker.disks), broker.disks_error)
          : h("span", { class: "quiet" }, "–"),
    },
    {
      title: "Leaders",
      sort: "leaders",
      down: true,
      number: true,
      minor: true,
      cell: (broker) => count(broker.leaders),
    },
    {
      title: "Replicas",
      sort: "replicas",
      down: true,
      number: true,
      minor: true,
      cell: (broker) => count(broker.replicas),
    },
    list.items.some((broker) => broker.out_of_sync > 0) && {
      title: "Out of sync",
      number: true,
      minor: true,
      cell: (broker) => h("span", { class: broker.out_of_sync > 0 ? "bad" : "quiet" }, count(broker.out_of_sync)),
    },
    writtenColumn,
    { ...trendColumn, minor: true },
  ];
  return h(
    "section",
    {},
    h("h2", {}, "Brokers"),
    table({ label: "Brokers", columns, rows: list.items, key: (broker) => broker.id, page, sorted: ["id", "asc"] }),
    pager(page, list),
  );
}

function brokerState(broker) {
  const more = broker.cordoned ? ", cordoned" : "";
  return h("span", { class: `state ${broker.state}` }, (STATES[broker.state] ?? broker.state) + more);
}

const ROLES = { leader: "Leader", voter: "Voter", observer: "Observer" };

function controllers(controllers) {
  if (controllers.length === 0) return null;
  const columns = [
    { title: "Controller", cell: (controller) => `Controller ${controller.id}` },
    {
      title: "Role",
      cell: (controller) =>
        h("span", { class: controller.role === "leader" ? null : "quiet" }, ROLES[controller.role] ?? controller.role),
    },
    { title: "Lag", number: true, cell: (controller) => count(controller.lag) },
    {
      title: "Last fetch",
      number: true,
      cell: (controller) => (controller.role === "leader" ? "–" : `${duration(controller.last_heard_ms_ago)} ago`),
    },
  ];
  return h(
    "section",
    {},
    h("h2", {}, "Controllers"),
    table({ label: "Controllers", columns, rows: controllers, key: (controller) => controller.id }),
  );
}
