// Lists the open transactions, the oldest first.

import { searchField } from "../filter.js";
import { duration, plural } from "../format.js";
import { empty, part } from "../notice.js";
import { address } from "../route.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";
import { clientsHeading } from "./clients.js";

const TOPICS_SHOWN = 3;
/** Consumers notice a transaction that is open for this long. */
const LONG_MS = 60_000;

export const transactionsPage = {
  title: () => "Transactions",
  refreshEvery: 5000,
  load: (page, fetch) => ({ transactions: fetch("transactions", listQuery(page, { sort: "started_ms" })) }),
  view: (page) => [
    clientsHeading(page),
    h("div", { class: "bar-above" }, searchField(page, "Find a transactional id or topic")),
    part(page, "transactions", (list) => [transactions(page, list), pager(page, list)]),
    h(
      "p",
      { class: "quiet" },
      "Consumers with read_committed wait until a transaction ends. To find transactions that no coordinator knows, run ",
      h("code", {}, "strom txn find-hanging"),
      ".",
    ),
  ],
};

function transactions(page, list) {
  const { search } = page.query;
  if (list.total === 0)
    return empty(search ? `No open transaction matches “${visible(search)}”` : "No open transactions");
  const age = ({ started_ms }) => {
    const open = Math.max(list.as_of - started_ms, 0);
    return h("span", { class: open > LONG_MS ? "warn" : null }, duration(open));
  };
  const columns = [
    { title: "Transactional id", sort: "transactional_id", class: "main", cell: (one) => name(one.transactional_id) },
    { title: "Open for", sort: "started_ms", number: true, cell: age },
    { title: "Timeout", number: true, minor: true, cell: (one) => duration(one.timeout_ms) },
    { title: "State", minor: true, cell: (one) => visible(one.state) },
    { title: "Topics", class: "main", cell: topicLinks },
  ];
  const key = (one) => one.transactional_id;
  return table({ label: "Open transactions", columns, rows: list.items, key, page, sorted: ["started_ms", "asc"] });
}

const topicLinks = ({ topics }) => [
  topics.slice(0, TOPICS_SHOWN).map(({ topic, partitions }, i) => [
    i > 0 && ", ",
    h("a", { class: i === 0 ? "row" : null, href: address(["topics", topic, "partitions"]) }, name(topic)),
    h("span", { class: "quiet minor" }, ` (${plural(partitions.length, "partition")})`),
  ]),
  topics.length > TOPICS_SHOWN && ` and ${topics.length - TOPICS_SHOWN} more`,
];
