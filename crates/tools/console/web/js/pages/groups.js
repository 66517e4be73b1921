// Lists all consumer groups, sorted by lag.

import { searchField, switchField } from "../filter.js";
import { count, duration, plural, rate } from "../format.js";
import { heading } from "../heading.js";
import { empty, part } from "../notice.js";
import { address } from "../route.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { trendLine } from "../trend.js";
import { h } from "../view.js";

/** A group keeps up if its lag is less than the records of this time. Consumers only commit every few seconds. */
const KEEPS_UP_S = 10;

export const groupsPage = {
  title: () => "Groups",
  refreshEvery: 5000,
  load: (page, fetch) => ({
    groups: fetch("groups", listQuery(page, { sort: "lag", order: "desc", behind: page.query.behind })),
  }),
  view: (page) => [
    heading({ title: "Consumer groups" }, page),
    h(
      "div",
      { class: "bar-above" },
      searchField(page, "Find a group"),
      switchField(page, "behind", "Only those that fall behind"),
    ),
    part(page, "groups", (list) => [groups(page, list), pager(page, list)]),
  ],
};

function groups(page, list) {
  if (list.total === 0) {
    if (page.query.behind && !page.query.search)
      return empty("No group falls behind", h("a", { href: address(["groups"]) }, "Show all groups"));
    return page.query.search
      ? empty(
          `No group matches “${visible(page.query.search)}”`,
          "Your user may not have permission to see all groups.",
        )
      : empty("No groups yet", "Consumers with a group.id create one when they start.");
  }
  return groupTable(list.items, { page, sorted: ["lag", "desc"] });
}

/** A table of groups with their lag. `sorting` contains the page and the order. */
function groupTable(groups, sorting) {
  const columns = [
    {
      title: "Group",
      sort: "group",
      class: "main",
      cell: (group) => h("a", { class: "row", href: address(["groups", group.group]) }, name(group.group)),
    },
    {
      title: "Lag",
      sort: "lag",
      down: true,
      number: true,
      cell: lagCell,
    },
    { title: "Trend", class: "trend-cell", minor: true, cell: lagLine },
    { title: "Progress", class: "wraps", cell: progress },
    { title: "State", minor: true, cell: groupState },
    { title: "Topics", number: true, minor: true, cell: (group) => count(group.topics) },
  ];
  return table({ label: "Consumer groups", columns, rows: groups, key: (group) => group.group, ...sorting });
}

/** A plus sign marks a lag that leaves out partitions. */
function lagCell({ lag, uncommitted_partitions: missing }) {
  const title = missing > 0 ? `Omits ${plural(missing, "partition")} without a committed offset` : null;
  return h("span", { class: lag > 0 ? null : "quiet", title }, count(lag) + (title ? "+" : ""));
}

/** The lag in the last hour. A group that keeps up has a low line. */
export const lagLine = (group, more = {}) =>
  trendLine(group.trend, count, { small: (group.read_per_second ?? 0) * 2 * KEEPS_UP_S, ...more });

/** Estimates of more than a day are too inaccurate to show. */
const ESTIMATE_S_MAX = 86_400;

/** Whether the group keeps up, according to the server's diagnosis. */
export function progress({ lag, pace: { type, records_per_second: change } }) {
  const text = (cssClass, words) => h("span", { class: cssClass }, words);
  if (type === "stopped") return text("quiet", "No consumers");
  if (type === "no_commits") return text("quiet", "No commits");
  if (type === "stalled") return text("warn", "Does not commit");
  if (type === "falls_behind") return text("warn", `Falls behind by ${rate(change)}`);
  if (type === "keeps_up" || !(lag > 0)) return text("quiet", "Keeps up");
  if (type === "unknown") return text("quiet", "Measuring …");
  const seconds = type === "catches_up" ? lag / change : Infinity;
  return seconds <= ESTIMATE_S_MAX ? `Catches up in ${duration(seconds * 1000)}` : "Does not change";
}

/** The state of the group. Highlighted if the group has lag and is not stable. */
export const groupState = (group) =>
  h("span", { class: group.state !== "Stable" && group.lag > 0 ? "warn" : "quiet" }, visible(group.state));
