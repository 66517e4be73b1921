// Shows the partitions of a topic with their leaders, replicas and offsets, and can add more.

import { post } from "../api.js";
import { failureOf, form, perform, submitButton, textField, valueOf } from "../form.js";
import { bytes, count, plural } from "../format.js";
import { part } from "../notice.js";
import { address } from "../route.js";
import { allowed, session } from "../session.js";
import { listQuery, pager, table } from "../table.js";
import { h } from "../view.js";
import { fetchTopic, topicHeading, topicPath } from "./topic.js";

export const partitionsPage = {
  title: (page) => `Partitions of ${page.parameters.topic}`,
  refreshEvery: 5000,
  load: (page, fetch) => ({
    topic: fetchTopic(page, fetch),
    partitions: fetch(`${topicPath(page)}/partitions`, listQuery(page, { sort: "partition" })),
  }),
  view: (page) => [
    topicHeading(page),
    part(page, "partitions", (list) => [partitions(page, list), pager(page, list), openTransactions(page, list)]),
    page.data.topic && more(page, page.data.topic),
  ],
};

function partitions(page, list) {
  const { topic } = page.parameters;
  const columns = [
    {
      title: "Partition",
      sort: "partition",
      cell: (partition) =>
        h(
          "a",
          { class: "row", href: address(["topics", topic], { partitions: partition.partition }) },
          `Partition ${partition.partition}`,
        ),
    },
    {
      title: "Leader",
      cell: (partition) =>
        partition.leader === null || partition.leader < 0
          ? h("span", { class: "bad" }, "None")
          : broker(partition.leader),
    },
    { title: "Replicas", cell: replicas },
    { title: "Start offset", number: true, minor: true, cell: (partition) => partition.start ?? "–" },
    { title: "Last stable offset", number: true, minor: true, cell: lastStable },
    { title: "End offset", number: true, minor: true, cell: (partition) => partition.end ?? "–" },
    { title: "Size", sort: "bytes", down: true, number: true, cell: (partition) => bytes(partition.bytes) },
  ];
  return table({
    label: "Partitions",
    columns,
    rows: list.items,
    key: (partition) => partition.partition,
    page,
    sorted: ["partition", "asc"],
  });
}

const isHeldBack = (partition) => partition.last_stable !== null && partition.last_stable < partition.end;

const lastStable = (partition) =>
  h("span", { class: isHeldBack(partition) ? "warn" : "quiet" }, partition.last_stable ?? "–");

function openTransactions(page, list) {
  const heldBack = list.items.filter(isHeldBack).length;
  const link = h("a", { href: address(["transactions"], { search: page.parameters.topic }) }, "open transaction");
  return (
    heldBack > 0 &&
    h("p", {}, `In ${plural(heldBack, "partition")}, consumers with read_committed wait for an `, link, ".")
  );
}

const broker = (id) => h("a", { href: address(["brokers", String(id)]) }, id);

/** The brokers with a replica. Replicas that are down or out of sync are highlighted. */
function replicas(partition) {
  return partition.replicas.map((id, i) => {
    const state = partition.offline.includes(id) ? " (down)" : partition.in_sync.includes(id) ? "" : " (out of sync)";
    return h("span", { key: id, class: state ? "bad" : null }, i > 0 ? ", " : "", String(id), state);
  });
}

function more(page, topic) {
  if (!session.may_change || !allowed(topic.rights, "alter")) return null;
  const wanted = Number(valueOf(page, "count"));
  const add = () =>
    perform(page, "add", async () => {
      await post(`${topicPath(page)}/partitions`, { count: wanted, execute: true });
      page.state.form = {};
      await page.load({ fresh: true });
    });
  const typed = valueOf(page, "count") !== "";
  const tooFew =
    wanted > topic.partitions ? null : `More than ${count(topic.partitions)}: partitions cannot be removed`;
  return h(
    "details",
    {},
    h("summary", {}, "Add partitions"),
    h(
      "p",
      { class: "quiet" },
      "New records may then go to a different partition than older records with the same key.",
    ),
    form(
      { class: "in-line" },
      add,
      textField(page, "count", "New number of partitions", {
        inputmode: "numeric",
        placeholder: count(topic.partitions * 2),
        wrong: typed ? tooFew : null,
      }),
      submitButton(page, "add", "Add", { refused: typed ? tooFew && "Enter a larger number" : "Enter a number" }),
    ),
    failureOf(page, "add"),
  );
}
