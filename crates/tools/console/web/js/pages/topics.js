// Lists and searches topics.

import { searchField, switchField } from "../filter.js";
import { ago, bytes, count } from "../format.js";
import { actionLink, heading } from "../heading.js";
import { empty, part } from "../notice.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { trendColumn, writtenColumn } from "../trend.js";
import { h } from "../view.js";

export const topicsPage = {
  title: () => "Topics",
  refreshEvery: 5000,
  load: (page, fetch) => ({
    topics: fetch(
      "topics",
      listQuery(page, { sort: "name", internal: page.query.internal, unwell: page.query.unwell }),
    ),
  }),
  view: (page) => [
    heading(
      { title: "Topics", actions: [actionLink("Restore", ["restore"]), actionLink("New topic", ["new-topic"])] },
      page,
    ),
    h(
      "div",
      { class: "bar-above" },
      searchField(page, "Find a topic"),
      switchField(page, "unwell", "Only with problems"),
      switchField(page, "internal", "Include internal topics"),
    ),
    part(page, "topics", (list) => [topics(page, list), pager(page, list)]),
  ],
};

function topics(page, list) {
  if (list.total === 0) return nothingFound(page);
  const columns = [
    {
      title: "Topic",
      sort: "name",
      class: "main",
      cell: (topic) => h("a", { class: "row", href: address(["topics", topic.name]) }, name(topic.name)),
    },
    writtenColumn,
    { ...trendColumn, minor: list.items.some(isUnwell) },
    {
      title: "Records",
      sort: "records",
      down: true,
      number: true,
      minor: true,
      cell: (topic) => count(topic.records),
    },
    {
      title: "Newest record",
      sort: "newest_record",
      down: true,
      number: true,
      minor: true,
      cell: (topic) => h("span", { class: "quiet" }, ago(topic.newest_record, list.as_of)),
    },
    {
      title: "Partitions",
      sort: "partitions",
      down: true,
      number: true,
      minor: true,
      cell: (topic) => count(topic.partitions),
    },
    { title: "Replicas", number: true, minor: true, cell: (topic) => topic.replicas },
    { title: "Size", sort: "bytes", down: true, number: true, minor: true, cell: (topic) => bytes(topic.bytes) },
    { title: "State", class: "wraps", minor: !list.items.some(isUnwell), cell: topicState },
  ];
  return table({
    label: "Topics",
    columns,
    rows: list.items,
    key: (topic) => topic.name,
    page,
    sorted: ["name", "asc"],
  });
}

const isUnwell = (topic) => topic.offline + topic.under_replicated > 0;

function topicState(topic) {
  if (topic.offline > 0) return h("span", { class: "bad" }, `${count(topic.offline)} offline`);
  if (topic.under_replicated > 0)
    return h("span", { class: "warn" }, `${count(topic.under_replicated)} under-replicated`);
  return h("span", { class: "quiet" }, "Healthy");
}

function nothingFound(page) {
  const { search, unwell, internal } = page.query;
  if (search)
    return empty(
      `No topic matches “${visible(search)}”`,
      "Enter parts of the name, separated by spaces.",
      unwell && " Only topics with problems are listed.",
      !internal && " Internal topics are hidden.",
      session.user !== null && " You only see topics that your user may describe.",
    );
  if (unwell) return empty("No topic has problems", h("a", { href: address(["topics"]) }, "Show all topics"));
  return empty("No topics yet", "Create one with “New topic”, or write to one with a client.");
}
