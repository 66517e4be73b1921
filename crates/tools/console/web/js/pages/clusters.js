// The list of all clusters, with the state of each.

import { getFrom } from "../api.js";
import { clusterAddress } from "../clusters.js";
import { clock, count, plural, rate } from "../format.js";
import { heading } from "../heading.js";
import { notice } from "../notice.js";
import { session } from "../session.js";
import { table } from "../table.js";
import { visible } from "../text.js";
import { trendLine } from "../trend.js";
import { h } from "../view.js";
import { signOnForm } from "./login.js";

/** Any text can be the name of a cluster, also "constructor". */
const partOf = (name) => `cluster ${name}`;

/** `notices` are shown above the list. */
export const clustersPage = (notices = []) => ({
  title: () => "Clusters",
  refreshEvery: 5000,
  load: (page) =>
    Object.fromEntries(
      session.clusters.map((name) => [partOf(name), getFrom(clusterAddress(name), "summary", page.loading.signal)]),
    ),
  view: (page) => {
    const rows = session.clusters.map((name) => ({ name, ...stateOf(page, name) }));
    return [
      heading({ title: titleOf(rows) }, page),
      page.query.missing && notice("warn", `This console has no cluster “${visible(page.query.missing)}”.`),
      notices,
      session.single_sign_on && session.user === null && notice("", "Log in to see the clusters.", signOnForm(page)),
      table({ label: "Clusters", columns, rows, key: (row) => row.name }),
    ];
  },
});

/** { level, state, summary }. `level` is "good", "bad" or "unknown", and `state` is text or a link. */
function stateOf(page, name) {
  const [summary, failure] = [page.data[partOf(name)], page.failures[partOf(name)]];
  if (failure?.kind === "login_required")
    return { level: "unknown", state: h("a", { href: `${clusterAddress(name)}#/` }, "Log in") };
  if (failure) {
    const since = summary ? ` since ${clock(summary.as_of)}` : "";
    const isSilent = ["unreachable", "timeout"].includes(failure.kind);
    return { level: "bad", state: isSilent ? `No response${since}` : visible(failure.message), summary };
  }
  if (!summary) return { level: "unknown", state: "…" };
  const [first, ...others] = summary.causes ?? summary.problems;
  if (first === undefined) return { level: "good", state: "Healthy", summary };
  const more = others.length > 0 ? `, and ${plural(others.length, "more problem")}` : "";
  return { level: "bad", state: visible(first) + more, summary };
}

function titleOf(rows) {
  const bad = rows.filter((row) => row.level === "bad").length;
  if (bad > 0) return plural(bad, "cluster needs attention", "clusters need attention");
  return rows.every((row) => row.level === "good") ? "All clusters are healthy" : plural(rows.length, "cluster");
}

const fact = (show) => (row) => (row.summary ? show(row.summary) : "–");

const columns = [
  {
    title: "Cluster",
    class: "main",
    cell: ({ name }) => h("a", { class: "row", href: `${clusterAddress(name)}#/` }, name),
  },
  {
    title: "State",
    class: "main",
    cell: ({ level, state }) => h("span", { class: level === "bad" ? "bad" : null }, state),
  },
  {
    title: "Brokers up",
    number: true,
    minor: true,
    cell: fact(({ brokers, brokers_down: down }) => `${count(brokers - down.length)} of ${count(brokers)}`),
  },
  { title: "Topics", number: true, minor: true, cell: fact((one) => count(one.topics - one.internal_topics)) },
  {
    title: "Groups behind",
    number: true,
    minor: true,
    cell: fact(({ groups_behind: groups }) => (groups === null ? "–" : count(groups))),
  },
  {
    title: "Written",
    number: true,
    cell: fact(({ records_in: records }) => (records === null ? "–" : rate(records.now))),
  },
  {
    title: "Trend",
    class: "trend-cell",
    minor: true,
    cell: fact(({ records_in: records }) => records && trendLine(records.points, rate)),
  },
];
