// Shows a broker with its disks and replicas, and links to move replicas away.

import { post } from "../api.js";
import { diskMeter } from "../disks.js";
import { searchField } from "../filter.js";
import { failureOf, perform } from "../form.js";
import { bytes, count, plural, rate } from "../format.js";
import { actionLink, heading, NOT_LOADED } from "../heading.js";
import { empty, notice, part } from "../notice.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { listQuery, pager, table } from "../table.js";
import { name } from "../text.js";
import { trendLine } from "../trend.js";
import { h } from "../view.js";

export const brokerTabs = (id) => [
  ["Replicas", ["brokers", id]],
  ["Settings", ["brokers", id, "settings"]],
];

/** Loads the brokers of the cluster. */
export const fetchBrokers = (fetch) => fetch("brokers", { per_page: 500 });

export const brokerPage = {
  title: (page) => `Broker ${page.parameters.id}`,
  refreshEvery: 10_000,
  load: (page, fetch) => ({
    brokers: fetchBrokers(fetch),
    replicas: fetch(
      `brokers/${encodeURIComponent(page.parameters.id)}/replicas`,
      listQuery(page, { sort: "bytes", order: "desc" }),
    ),
  }),
  view: (page) => {
    const { id } = page.parameters;
    const broker = page.data.brokers?.items.find((broker) => String(broker.id) === id);
    return [
      heading(
        {
          up: ["Cluster", []],
          title: `Broker ${id}`,
          about: broker ? aboutBroker(broker) : NOT_LOADED,
          actions: broker ? brokerActions(page, broker) : [],
          tabs: brokerTabs(id),
        },
        page,
      ),
      failureOf(page, "cordon"),
      part(page, "brokers", () => (broker ? disks(broker) : notice("warn", "This broker does not exist."))),
      part(page, "replicas", (list) => replicas(page, list)),
    ];
  },
};

const aboutBroker = (broker) => [
  broker.host ? name(`${broker.host}:${broker.port}`) : "Not registered",
  broker.rack ? [", rack ", name(broker.rack)] : "",
  `, ${plural(broker.replicas, "replica")}, ${plural(broker.leaders, "leader")}`,
  broker.cordoned ? ", cordoned (gets no new replicas)" : "",
  broker.state === "up" ? "" : ", down",
  broker.records_per_second > 0 ? `, ${rate(broker.records_per_second)} written` : "",
  trendLine(broker.trend, rate),
];

function brokerActions(page, broker) {
  const id = String(broker.id);
  const cordon = () =>
    perform(page, "cordon", async () => {
      await post(`brokers/${id}/cordon`, { cordoned: !broker.cordoned });
      await page.load({ fresh: true });
    });
  return [
    session.may_change &&
      h(
        "button",
        { type: "button", onclick: cordon, title: "A cordoned broker gets no new replicas" },
        broker.cordoned ? "Uncordon" : "Cordon",
      ),
    actionLink("Drain …", ["brokers", id, "move"], { query: { all: "true" } }),
  ];
}

function disks(broker) {
  if (broker.disks.length === 0)
    return broker.disks_error && notice("warn", "The disk usage is unknown: ", name(broker.disks_error));
  const columns = [
    { title: "Disk", class: "main", cell: (disk) => name(disk.path) },
    { title: "Used", class: "disk", cell: (disk) => diskMeter(disk) },
    { title: "Free", number: true, minor: true, cell: (disk) => bytes(disk.usable_bytes) },
    { title: "Replicas", number: true, minor: true, cell: (disk) => count(disk.replicas) },
  ];
  return table({ label: "Disks", columns, rows: broker.disks, key: (disk) => disk.path });
}

const keyOf = (replica) => `${replica.topic}:${replica.partition}`;

function replicas(page, list) {
  const selected = (page.state.selected ??= new Map());
  const toggle = (replica) => () => {
    if (!selected.delete(keyOf(replica))) selected.set(keyOf(replica), replica);
    page.redraw();
  };
  const columns = [
    session.may_change && {
      title: h("input", {
        type: "checkbox",
        "aria-label": "Select all on this page",
        checked: list.items.length > 0 && list.items.every((replica) => selected.has(keyOf(replica))),
        onchange: (event) => {
          for (const replica of list.items) {
            if (event.target.checked) selected.set(keyOf(replica), replica);
            else selected.delete(keyOf(replica));
          }
          page.redraw();
        },
      }),
      class: "pick",
      cell: (replica) =>
        h("input", {
          type: "checkbox",
          "aria-label": `Select ${replica.topic} ${replica.partition}`,
          checked: selected.has(keyOf(replica)),
          onchange: toggle(replica),
        }),
    },
    {
      title: "Replica of",
      sort: "topic",
      class: "main",
      cell: (replica) =>
        h(
          "a",
          { class: "row", href: address(["topics", replica.topic, "partitions"]) },
          name(replica.topic),
          ` ${replica.partition}`,
        ),
    },
    { title: "Size", sort: "bytes", down: true, number: true, cell: (replica) => bytes(replica.bytes) },
    {
      title: "Role",
      minor: true,
      cell: (replica) => (replica.leader ? "Leader" : h("span", { class: "quiet" }, "Follower")),
    },
    {
      title: "In sync",
      cell: (replica) => (replica.in_sync ? h("span", { class: "quiet" }, "Yes") : h("span", { class: "bad" }, "No")),
    },
  ];
  return h(
    "section",
    {},
    h(
      "div",
      { class: "bar-above" },
      h("h2", {}, "Replicas"),
      searchField(page, "Find a topic"),
      moveSelected(page, [...selected.values()]),
    ),
    list.total === 0
      ? empty(
          page.query.search ? "No replicas found" : "No replicas",
          page.query.search
            ? "Try another part of the topic's name."
            : "This broker gets replicas of new topics. To move existing ones here, run `strom cluster rebalance`.",
        )
      : table({ label: "Replicas", columns, rows: list.items, key: keyOf, page, sorted: ["bytes", "desc"] }),
    pager(page, list),
  );
}

function moveSelected(page, selected) {
  if (!session.may_change) return null;
  if (selected.length === 0) return h("span", { class: "quiet" }, "Select replicas to move them to other brokers");
  const size = selected.reduce((sum, replica) => sum + (replica.bytes ?? 0), 0);
  const hasSizes = selected.every((replica) => replica.bytes !== null);
  return actionLink(
    `Move ${plural(selected.length, "replica")}${hasSizes ? ` (${bytes(size)})` : ""} …`,
    ["brokers", page.parameters.id, "move"],
    { query: { partitions: selected.map(keyOf).join(",") }, primary: true },
  );
}
