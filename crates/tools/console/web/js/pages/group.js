// Shows a consumer group, share group or Streams group with its lag, the causes of the lag, partitions and members.

import { post } from "../api.js";
import { findingList } from "../findings.js";
import { confirmButton, failureOf } from "../form.js";
import { count, plural } from "../format.js";
import { actionLink, heading, NOT_LOADED } from "../heading.js";
import { notice, part } from "../notice.js";
import { address } from "../route.js";
import { allowed, session } from "../session.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";
import { lagLine, progress } from "./groups.js";

export const groupPage = {
  title: (page) => `Group ${visible(page.parameters.group)}`,
  refreshEvery: 3000,
  load: (page, fetch) => {
    const id = page.parameters.group;
    return {
      group: fetch("group", { id }),
      findings: fetch("findings", { group: id }),
      partitions: fetch("group/partitions", { id, ...listQuery(page, { sort: "lag", order: "desc" }), per_page: 200 }),
    };
  },
  view: (page) => {
    const { group } = page.data;
    return [
      heading(
        {
          up: ["Groups", ["groups"]],
          title: name(page.parameters.group),
          about: group ? aboutGroup(group) : NOT_LOADED,
          actions: group ? actions(page, group) : [],
        },
        page,
      ),
      failureOf(page),
      part(page, "group", (group) => why(page, group)),
      part(page, "partitions", (list) => partitions(page, list, group)),
      group && members(group),
      group && topology(group),
    ];
  },
};

/** Several consumers of a share group can read the same partition. */
const isShared = (group) => group?.type === "share";

const aboutGroup = (group) => [
  { share: "Share group, ", streams: "Kafka Streams application, " }[group.type] ?? "",
  visible(group.state),
  `, ${plural(group.members_total, "member")}`,
  group.assignor ? [", assignor ", name(group.assignor)] : "",
  group.coordinator === null
    ? ""
    : [
        ", coordinator ",
        h("a", { href: address(["brokers", String(group.coordinator)]) }, `broker ${group.coordinator}`),
      ],
];

function actions(page, group) {
  const remove = async () => {
    await post("group/delete", { group: group.group });
    page.continueTo(address(["groups"]));
  };
  return [
    isShared(group) && actionLink("Send dead letters back …", ["groups", group.group, "redrive"]),
    actionLink("Reset offsets …", ["groups", group.group, "reset"], {
      permitted: allowed(group.rights, "read"),
    }),
    session.may_change &&
      group.members.length === 0 &&
      allowed(group.rights, "delete") &&
      confirmButton(page, "delete", "Delete", {
        question: isShared(group)
          ? "Delete the group and its offsets? Dead letters that are not written yet will be lost."
          : "Delete the group and its offsets?",
        sure: "Delete",
        act: remove,
      }),
  ];
}

function why(page, group) {
  const findings = page.data.findings?.items ?? [];
  if (!(group.lag > 0) && findings.length === 0) {
    const title =
      group.uncommitted.partitions > 0
        ? "The group is up to date in all partitions with a committed offset."
        : "The group is up to date.";
    return notice("good", title, uncommitted(group.uncommitted));
  }
  return h(
    "section",
    { class: "why" },
    h(
      "div",
      { class: "figure" },
      h("p", {}, h("strong", {}, count(group.lag)), ` ${group.lag === 1 ? "record" : "records"} behind`),
      lagLine(group, { large: true }),
      h("p", {}, progress(group)),
    ),
    uncommitted(group.uncommitted),
    findingList(page, findings) ?? (group.state === "Empty" && h("p", {}, "The group has no members.")),
  );
}

/** Records that are not part of the lag, because it is unknown whether the group will read them. */
const uncommitted = ({ partitions, records }) =>
  partitions > 0 &&
  h(
    "p",
    {},
    `${plural(records, "more record")} in ${plural(partitions, "partition")} without a committed offset. `,
    "The consumers' auto.offset.reset decides whether the group reads them.",
  );

function partitions(page, list, group) {
  if (list.total === 0) return notice("", "The group has no committed offsets.");
  const columns = [
    {
      title: "Partition",
      sort: "topic",
      class: "main",
      cell: (row) =>
        h(
          "a",
          {
            class: "row",
            href: address(["topics", row.topic], {
              partitions: row.partition,
              order: "oldest",
              offset: row.committed_offset,
            }),
          },
          name(row.topic),
          ` ${row.partition}`,
          row.uncommitted_records !== null &&
            h("span", { class: "quiet" }, ` no committed offset, ${plural(row.uncommitted_records, "record")}`),
        ),
    },
    {
      title: "Lag",
      sort: "lag",
      down: true,
      number: true,
      cell: (row) => h("span", { class: row.lag > 0 ? null : "quiet" }, count(row.lag)),
    },
    {
      title: isShared(group) ? "Start offset" : "Committed",
      number: true,
      minor: true,
      cell: (row) => row.committed_offset ?? "–",
    },
    { title: "End offset", number: true, minor: true, cell: (row) => row.end_offset ?? "–" },
    !isShared(group) && {
      title: "Consumer",
      cell: (row) =>
        row.member_id === null
          ? h("span", { class: row.lag > 0 ? "warn" : "quiet" }, "none")
          : [name(row.client_id ?? row.member_id), h("span", { class: "quiet minor" }, " ", name(row.host ?? ""))],
    },
  ].filter(Boolean);
  return h(
    "section",
    {},
    h("h2", {}, "Partitions"),
    table({
      label: "Partitions",
      columns,
      rows: list.items,
      key: (row) => `${row.topic}:${row.partition}`,
      page,
      sorted: ["lag", "desc"],
    }),
    pager(page, list),
  );
}

const MEMBERS_SHOWN = 200;

function members({ members, members_total, type }) {
  if (members.length === 0) return null;
  const columns = [
    {
      title: "Member",
      class: "main",
      cell: (member) => [
        name(member.client_id),
        member.instance_id && h("span", { class: "quiet" }, " ", name(member.instance_id)),
      ],
    },
    { title: "Host", cell: (member) => name(member.host) },
    type === "streams" && {
      title: "Tasks",
      cell: ({ tasks }) => tasks.active.join(" ") || h("span", { class: "warn" }, "none"),
    },
    type === "streams" && {
      title: "Standby tasks",
      minor: true,
      cell: ({ tasks }) => tasks.standby.join(" ") || "–",
    },
    {
      title: "Partitions",
      number: true,
      cell: (member) => h("span", { class: member.partitions === 0 ? "warn" : null }, count(member.partitions)),
    },
    {
      title: "Id",
      minor: true,
      class: "long",
      cell: (member) => h("span", { class: "quiet" }, name(member.member_id)),
    },
  ];
  return h(
    "section",
    {},
    h("h2", {}, "Members"),
    table({ label: "Members", columns, rows: members.slice(0, MEMBERS_SHOWN), key: (member) => member.member_id }),
    members_total > MEMBERS_SHOWN && h("p", { class: "quiet" }, `And ${count(members_total - MEMBERS_SHOWN)} more.`),
  );
}

/** The parts of a Kafka Streams application. Each has one task for each partition that it reads. */
function topology({ topology }) {
  if (topology.length === 0) return null;
  const internal = (topics) =>
    topics.map((topic) => [name(topic.name), h("span", { class: "quiet" }, ` ${topic.partitions} `)]);
  const columns = [
    { title: "Subtopology", class: "main", cell: (part) => name(part.id) },
    { title: "Source topics", cell: (part) => part.source_topics.map((topic) => [name(topic), " "]) },
    { title: "Repartition topics", cell: (part) => internal(part.repartition_source_topics) },
    { title: "Changelogs", minor: true, cell: (part) => internal(part.changelog_topics) },
  ];
  return h(
    "section",
    {},
    h("h2", {}, "Topology"),
    table({ label: "Topology", columns, rows: topology, key: (part) => part.id }),
  );
}
