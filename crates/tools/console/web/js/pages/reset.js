// Resets the committed offsets of a group, with a preview.

import { post } from "../api.js";
import { choices, failureOf, form, perform, select, submitButton, textField, valueOf } from "../form.js";
import { count, fieldTime, plural } from "../format.js";
import { heading } from "../heading.js";
import { notice, part } from "../notice.js";
import { partitionNumbers } from "../numbers.js";
import { refreshPreview, preview, showPreview } from "../preview.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";

const SHOWN = 500;

export const resetPage = {
  title: (page) => `Reset offsets of ${visible(page.parameters.group)}`,
  refreshEvery: 3000,
  load: (page, fetch) => ({ group: fetch("group", { id: page.parameters.group }) }),
  view: (page) => [
    heading(
      {
        up: [name(page.parameters.group), ["groups", page.parameters.group]],
        title: "Reset offsets",
        about: "Changes where the group continues to read.",
      },
      page,
    ),
    part(page, "group", (group) => (page.state.done ? done(page.state.done, group) : resetForm(page, group))),
  ],
};

function resetForm(page, group) {
  const busy = group.members_total > 0;
  if (page.state.wasBusy && !busy) refreshPreview(page);
  page.state.wasBusy = busy;
  page.state.hourAgo ??= fieldTime(Date.now() - 3_600_000);
  const [to, topics] = [target(page), selection(page)];
  const body = to === null || topics === undefined ? null : { group: group.group, topics, to };
  const plan = body && preview(page, "group/reset", body);
  const reset = () =>
    perform(page, "reset", async () => (page.state.done = await post("group/reset", { ...body, execute: true })));
  const refused = busy
    ? "The group still has members"
    : body === null
      ? "Select a position first"
      : plan.pending || plan.value?.partitions.length > 0
        ? null
        : "There are no offsets to reset";
  return form(
    {},
    reset,
    busy &&
      notice(
        "warn",
        h("strong", {}, `The group still has ${plural(group.members_total, "member")}.`),
        " Stop its consumers first. Otherwise, they would overwrite the new offsets. This page updates when they have left.",
      ),
    h("div", { class: "side-by-side" }, where(page), h("div", { class: "fields" }, which(page, group))),
    body === null
      ? notice("", "Select a position to preview the changes.")
      : !(busy && plan.error?.kind === "conflict") &&
          showPreview(plan, (plan) => h("h2", {}, summary(plan.partitions))),
    plan?.value?.warnings?.map((warning) => notice("warn", visible(warning))),
    failureOf(page, "reset"),
    session.may_change &&
      h(
        "div",
        { class: "buttons" },
        submitButton(
          page,
          "reset",
          plan?.value ? `Reset ${plural(plan.value.partitions.length, "partition")}` : "Reset",
          { refused },
        ),
        h("a", { class: "button", href: address(["groups", group.group]) }, "Cancel"),
      ),
    plan && (plan.value ?? plan.last) && changes(plan.value ?? plan.last),
  );
}

function where(page) {
  const field = (name, label, more) => textField(page, name, label, more);
  return choices(page, "to", "Start reading at", [
    ["latest", "the end: skip all waiting records"],
    ["earliest", "the beginning: read all records again"],
    [
      "time",
      "a point in time",
      field("time", "First record at or after", { type: "datetime-local", step: "1", initial: page.state.hourAgo }),
    ],
    [
      "shift",
      "relative to the current offset",
      field("shift", "Number of records; negative to go back", { placeholder: "-100" }),
    ],
    ["offset", "an offset", field("offset", "Offset in each partition", { inputmode: "numeric" })],
  ]);
}

/** `to` of the request. Null while the form is incomplete. */
function target(page) {
  const to = valueOf(page, "to");
  if (to === "") return null;
  if (to === "latest" || to === "earliest") return to;
  const text = valueOf(page, to, to === "time" ? page.state.hourAgo : "").trim();
  const value = to === "time" ? new Date(text).getTime() : /^[+-]?\d{1,15}$/.test(text) ? Number(text) : NaN;
  return Number.isNaN(value) || (to === "offset" && value < 0) ? null : { [to]: value };
}

function which(page, group) {
  const topics = group.topics.map(({ topic }) => [topic, visible(topic)]);
  const topic = valueOf(page, "topic", page.query.topic ?? "");
  return [
    select(page, "topic", "Topic", [["", "All topics of the group"], ...topics], {
      initial: page.query.topic ?? "",
    }),
    topic !== "" &&
      textField(page, "partitions", "Partitions", {
        initial: page.query.partitions ?? "",
        placeholder: "all",
        hint: "For example 0,3-5",
        wrong: selection(page) === undefined ? "Enter numbers and ranges, such as 0,3-5" : null,
      }),
  ];
}

/** `topics` of the request. Undefined if the partitions are invalid. */
function selection(page) {
  const topic = valueOf(page, "topic", page.query.topic ?? "");
  if (topic === "") return null;
  const text = valueOf(page, "partitions", page.query.partitions ?? "").trim();
  const partitions = text === "" ? null : partitionNumbers(text);
  return text !== "" && partitions === null ? undefined : [{ topic, partitions }];
}

function changes(plan) {
  const columns = [
    { title: "Topic", class: "main", cell: (row) => [name(row.topic), ` ${row.partition}`] },
    { title: "Current", number: true, cell: (row) => row.before ?? "–" },
    { title: "New", number: true, cell: (row) => h("strong", {}, row.after ?? "–") },
    { title: "Difference", number: true, cell: difference },
    { title: "New lag", number: true, minor: true, cell: (row) => count(row.lag) },
  ];
  return [
    table({
      label: "Changes",
      columns,
      rows: plan.partitions.slice(0, SHOWN),
      key: (row) => `${row.topic}:${row.partition}`,
    }),
    plan.partitions.length > SHOWN && h("p", { class: "quiet" }, `And ${count(plan.partitions.length - SHOWN)} more.`),
  ];
}

function difference({ before, after }) {
  if (before === null) return h("span", { class: "quiet" }, "first offset");
  if (after === null) return "–";
  if (before === after) return h("span", { class: "quiet" }, "same");
  return after > before ? `skips ${count(after - before)}` : `repeats ${count(before - after)}`;
}

function summary(partitions) {
  const moved = partitions.filter(({ before, after }) => before !== null && after !== null);
  const sum = (part) => moved.reduce((sum, { before, after }) => sum + Math.max(part(before, after), 0), 0);
  const [skipped, repeated] = [sum((before, after) => after - before), sum((before, after) => before - after)];
  const first = partitions.filter(({ before }) => before === null).length;
  const parts = [
    skipped > 0 && `skips ${plural(skipped, "record")}`,
    repeated > 0 && `reads ${plural(repeated, "record")} again`,
    first > 0 && `gets a first offset in ${plural(first, "partition")}`,
  ].filter(Boolean);
  return parts.length > 0 ? `The group ${parts.join(" and ")}` : "No changes";
}

const done = (result, group) => [
  notice(
    "good",
    h("strong", {}, `${plural(result.partitions.length, "partition")} reset. `),
    "Start the consumers to continue from there. ",
    h("a", { href: address(["groups", group.group]) }, "Back to the group"),
  ),
  changes(result),
];
