// Shows how far a mirror has copied the topics and groups of another cluster, and what to do next.

import { copyButton } from "../copy.js";
import { bar } from "../disks.js";
import { searchField } from "../filter.js";
import { findingList } from "../findings.js";
import { count, duration, plural } from "../format.js";
import { fact, heading } from "../heading.js";
import { isBroken, loadMirrors, mirrorState, nextStep, stateWords } from "../mirror-state.js";
import { empty, part } from "../notice.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";

export const mirrorsPage = {
  title: () => "Mirrors",
  refreshEvery: 2000,
  load: (page, fetch) => ({
    list: loadMirrors(fetch, listQuery(page, { sort: "state", order: "desc" })),
    findings: fetch("findings", { mirror: page.parameters.mirror ?? page.data.list?.mirrors[0]?.name }),
  }),
  view: (page) => {
    const mirrors = page.data.list?.mirrors ?? [];
    const wanted = page.parameters.mirror ?? mirrors[0]?.name;
    const mirror = mirrors.find(({ name }) => name === wanted);
    const tabs = mirrors.map((mirror) => [name(mirror.name), ["mirrors", mirror.name]]);
    return [
      heading(
        {
          title: mirror && mirrors.length === 1 ? ["Mirror ", name(mirror.name)] : "Mirrors",
          tabs: mirror && mirrors.length === 1 ? [] : tabs,
        },
        { path: ["mirrors", wanted] },
      ),
      part(page, "list", () => (mirror ? details(page, mirror) : missing(wanted))),
    ];
  },
};

const missing = (wanted) =>
  empty(
    wanted === undefined ? "No mirrors" : `There is no mirror “${visible(wanted)}”`,
    "A mirror copies topics and groups from another Kafka cluster. To begin, run ",
    h("code", {}, "strom mirror plan NAME"),
    ".",
  );

function details(page, mirror) {
  const isOwn = ({ subject }) => subject.type === "mirror" && subject.name === mirror.name;
  return [
    facts(mirror),
    mirror.source_cluster_id && h("p", { class: "quiet" }, "Source cluster ", name(mirror.source_cluster_id)),
    findingList(page, page.data.findings?.items.filter(isOwn) ?? []),
    step(page, mirror),
    h("div", { class: "bar-above", key: "search" }, searchField(page, "Find a topic or group")),
    topics(page, mirror.topics),
    groups(mirror.groups),
    page.query.search &&
      mirror.topics.total + mirror.groups.matching === 0 &&
      empty(`No topic or group matches “${visible(page.query.search)}”`),
  ];
}

const facts = ({ states, lag_records: lag, groups, forwards_writes: forwards, is_standby: isStandby }) =>
  h(
    "dl",
    { class: "facts" },
    Object.entries(states).map(([state, topics]) =>
      fact(`Topics ${stateWords(state)}`, count(topics), isBroken(state)),
    ),
    fact("Records to copy", count(lag)),
    fact("Groups moved", `${count(groups.here)} of ${count(groups.total)}`),
    fact("Forwards writes", forwards ? "Yes" : "No"),
    fact("Standby", isStandby ? "Yes" : "No"),
  );

/** A word for a shell. */
const quoted = (text) => (/^[\w.,:-]+$/.test(text) ? text : `'${visible(text).replaceAll("'", "'\\''")}'`);

function step(page, mirror) {
  const { text, verb, options } = nextStep(mirror);
  const words = ["strom mirror", verb, quoted(mirror.name), options, `-b ${quoted(session.bootstrap)}`].filter(Boolean);
  const command = words.join(" ");
  return h(
    "section",
    { class: "card", key: "step" },
    h("h2", {}, "Next step"),
    h("p", {}, text),
    h(
      "div",
      { class: "command" },
      h(
        "code",
        {},
        words.map((word) => [h("span", {}, word), " "]),
      ),
      copyButton(page, command, command),
    ),
  );
}

function topics(page, list) {
  if (list.total === 0) return null;
  const columns = [
    {
      title: "Topic",
      sort: "topic",
      class: "main",
      cell: (row) => [h("a", { class: "row", href: address(["topics", row.topic]) }, name(row.topic)), remarks(row)],
    },
    { title: "State", sort: "state", down: true, cell: ({ state }) => mirrorState(state) },
    { title: "Partitions", number: true, minor: true, cell: ({ partitions }) => count(partitions) },
    {
      title: "Lag",
      sort: "lag",
      down: true,
      number: true,
      cell: ({ lag_records: lag }) => quietIfNone(lag, count(lag)),
    },
    {
      title: "Behind",
      number: true,
      minor: true,
      cell: ({ lag_seconds: seconds }) => quietIfNone(seconds, seconds ? duration(seconds * 1000) : "–"),
    },
    { title: "Copied", class: "disk", minor: true, cell: progress },
  ];
  return h(
    "section",
    {},
    h("h2", {}, "Topics"),
    table({ label: "Topics", columns, rows: list.items, key: ({ topic }) => topic, page, sorted: ["state", "desc"] }),
    pager(page, list),
  );
}

const quietIfNone = (value, text) => h("span", { class: value > 0 ? null : "quiet" }, text);

const progress = ({ copied_percent: percent }) =>
  percent === null ? quietIfNone(0, "–") : h("span", { class: "metered" }, bar(percent / 100), `${percent}%`);

const remarks = ({ state, detail, missed_records: missed, late_records: late }) => [
  detail && h("div", { class: isBroken(state) ? "bad" : "quiet" }, visible(detail)),
  late > 0 && h("div", { class: "bad" }, `${plural(late, "record")} only at the source`),
  missed > 0 && h("div", { class: "warn" }, `${plural(missed, "record")} deleted before the copy`),
];

function groups({ items, matching }) {
  if (items.length === 0) return null;
  const columns = [
    {
      title: "Group",
      class: "main",
      cell: ({ group, is_here: isHere }) =>
        isHere ? h("a", { class: "row", href: address(["groups", group]) }, name(group)) : name(group),
    },
    { title: "Type", minor: true, cell: ({ group_type: type }) => visible(type ?? "–") },
    { title: "State", class: "main", cell: groupState },
  ];
  return h(
    "section",
    {},
    h("h2", {}, "Groups"),
    table({ label: "Groups", columns, rows: items, key: ({ group }) => group }),
    matching > items.length && h("p", { class: "quiet" }, `And ${count(matching - items.length)} more.`),
  );
}

function groupState({ is_here: isHere, is_on_both_sides: isOnBothSides, waits_for: waitsFor }) {
  if (isOnBothSides) return h("span", { class: "bad" }, "Has members in both clusters");
  if (waitsFor) return h("span", { class: "warn" }, `Waits for ${visible(waitsFor)}`);
  return isHere ? "Moved here" : h("span", { class: "quiet" }, "Its offsets follow the source cluster");
}
