// Lists the connectors of Kafka Connect with their state and errors.

import { connectorPath, connectorState, shortError } from "../connector-state.js";
import { searchField, switchField } from "../filter.js";
import { count } from "../format.js";
import { actionLink, heading } from "../heading.js";
import { empty, notice, part } from "../notice.js";
import { address } from "../route.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";

export const connectorsPage = {
  title: () => "Kafka Connect",
  refreshEvery: 5000,
  load: (page, fetch) => ({
    connectors: fetch("connectors", listQuery(page, { sort: "state", order: "desc", failed: page.query.failed })),
    // The consumer groups of sinks.
    groups: fetch("groups", { search: "connect-", per_page: 500 }),
  }),
  view: (page) => {
    const list = page.data.connectors;
    return [
      heading(
        {
          title: "Kafka Connect",
          about: list && list.clusters.map(aboutCluster),
          actions: list ? [actionLink("New connector", ["new-connector"], { permitted: list.may_alter })] : [],
        },
        page,
      ),
      !page.failures.connectors &&
        h(
          "div",
          { class: "bar-above" },
          searchField(page, "Find a connector"),
          switchField(page, "failed", "Only failed"),
        ),
      page.failures.connectors?.kind === "unsupported"
        ? withoutConnect()
        : part(page, "connectors", (list) => [
            list.clusters.map(({ error }) => error && notice("bad", h("strong", {}, visible(error)))),
            connectors(page, list),
            pager(page, list),
          ]),
    ];
  },
};

const withoutConnect = () =>
  empty(
    "This console does not know Kafka Connect",
    "To add it, start the console with ",
    h("code", {}, "--connect NAME=URL"),
    ".",
  );

const aboutCluster = ({ connect, version, foreign }, i) => [
  i > 0 ? ". Cluster " : "Cluster ",
  name(connect),
  version && `, version ${visible(version)}`,
  foreign && " (uses another Kafka cluster)",
];

function connectors(page, list) {
  if (list.total === 0) return nothingFound(page, list);
  const lags = new Map(page.data.groups?.items.map(({ group, lag, topics }) => [group, topics > 0 ? lag : null]));
  const columns = [
    {
      title: "Connector",
      sort: "connector",
      class: "main",
      cell: (connector) => h("a", { class: "row", href: address(connectorPath(connector)) }, name(connector.connector)),
    },
    { title: "State", sort: "state", down: true, cell: connectorState },
    { title: "Type", sort: "type", minor: true, cell: ({ type }) => visible(type) },
    { title: "Tasks", number: true, minor: true, cell: ({ tasks }) => count(tasks) },
    { title: "Lag", number: true, minor: true, cell: ({ group }) => count(lags.get(group)) },
    list.clusters.length > 1 && { title: "Cluster", minor: true, cell: ({ connect }) => name(connect) },
    {
      title: "Error",
      class: "main",
      minor: true,
      cell: ({ error }) => error && h("span", { class: "bad" }, shortError(error)),
    },
  ];
  return table({
    label: "Connectors",
    columns,
    rows: list.items,
    key: ({ connect, connector }) => JSON.stringify([connect, connector]),
    page,
    sorted: ["state", "desc"],
  });
}

function nothingFound(page, list) {
  if (list.clusters.every(({ error }) => error)) return null;
  if (page.query.search) return empty(`No connector matches “${visible(page.query.search)}”`);
  if (page.query.failed) return empty("No connector has failed", h("a", { href: address(["connect"]) }, "Show all"));
  return empty("No connectors yet", "Create one with “New connector”.");
}
