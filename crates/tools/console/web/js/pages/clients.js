// Lists connected clients, and explains how fast they are.

import { searchField } from "../filter.js";
import { count, duration } from "../format.js";
import { heading } from "../heading.js";
import { empty, notice, part } from "../notice.js";
import { address } from "../route.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";

const TABS = [
  ["Connected clients", ["clients"]],
  ["Open transactions", ["transactions"]],
];

export const clientsHeading = (page) => heading({ title: "Clients", tabs: TABS }, page);

export const clientsPage = {
  title: () => "Clients",
  refreshEvery: 5000,
  load: (page, fetch) => ({ clients: fetch("clients", listQuery(page, { sort: "lag", order: "desc" })) }),
  view: (page) => [
    clientsHeading(page),
    h("div", { class: "bar-above" }, searchField(page, "Find a client id")),
    part(page, "clients", (list) => [withoutMetrics(list), clients(page, list), pager(page, list)]),
  ],
};

const hasMetrics = (list) => list.items.some((client) => client.metrics !== null);

/** Says how to get the metrics if no client sends any. */
function withoutMetrics(list) {
  if (list.items.length === 0 || hasMetrics(list)) return null;
  return notice(
    "",
    "Clients send their lag and speed if the cluster subscribes to their metrics: ",
    h("code", {}, "strom config alter --entity-type client-metrics --entity-name all --set 'metrics=*'"),
  );
}

function clients(page, list) {
  if (list.total === 0) {
    return page.query.search
      ? empty(`No client id matches “${visible(page.query.search)}”`)
      : empty("No clients", "Producers and consumers are listed while they are connected.");
  }
  const metric = (show) => (client) => (client.metrics === null ? "–" : show(client.metrics));
  const metricColumns = [
    {
      title: "Lag",
      sort: "lag",
      down: true,
      number: true,
      cell: metric((metrics) => h("span", { class: metrics.lag > 0 ? null : "quiet" }, count(metrics.lag))),
    },
    { title: "State", class: "main", cell: metric((metrics) => visible(metrics.explanation)) },
    { title: "Errors", number: true, minor: true, cell: metric((metrics) => count(metrics.errors)) },
    { title: "Throttled", number: true, minor: true, cell: metric((metrics) => duration(metrics.throttled_ms)) },
    { title: "Group", minor: true, cell: metric(groupOf) },
  ];
  const columns = [
    { title: "Client id", sort: "client_id", class: "main", cell: (client) => name(client.client_id) },
    ...(hasMetrics(list) ? metricColumns : []),
    { title: "Software", sort: "software", class: "wraps", minor: hasMetrics(list), cell: softwareOf },
    { title: "Address", minor: true, cell: (client) => visible(client.address) },
    { title: "User", minor: true, cell: (client) => name(client.principal) },
  ];
  return table({
    label: "Connected clients",
    columns,
    rows: list.items,
    key: (client) =>
      client.metrics?.client_instance_id ??
      JSON.stringify([client.client_id, client.address, client.principal, client.software]),
    page,
    sorted: ["lag", "desc"],
  });
}

const groupOf = (metrics) =>
  metrics.group_id === null ? "–" : h("a", { href: address(["groups", metrics.group_id]) }, name(metrics.group_id));

/** The library and its version, with a warning if it uses requests that Kafka 4 removed. */
const softwareOf = (client) => [
  name(client.software),
  client.outdated_requests.length > 0 &&
    h(
      "div",
      { class: "warn", title: "Kafka 4 does not support these request versions" },
      `outdated: ${visible(client.outdated_requests.join(", "))}`,
    ),
];
