// Deletes the oldest records of a topic, or all of them. The user sees the effect first, and has to enter the topic's name.

import { path, post } from "../api.js";
import { choices, failureOf, fieldError, form, perform, submitButton, textField, valueOf } from "../form.js";
import { count, fieldTime, plural, zone } from "../format.js";
import { heading } from "../heading.js";
import { notice, part } from "../notice.js";
import { partitionNumbers } from "../numbers.js";
import { preview, showPreview } from "../preview.js";
import { address } from "../route.js";
import { allowed, session } from "../session.js";
import { table } from "../table.js";
import { name, visible } from "../text.js";
import { loadTrashRetention, trashNote } from "../trash-state.js";
import { h } from "../view.js";
import { fetchTopic, topicPath } from "./topic.js";

const SHOWN = 200;

export const deleteRecordsPage = {
  title: (page) => `Delete records of ${visible(page.parameters.topic)}`,
  load: (page, fetch) => ({
    topic: fetchTopic(page, fetch),
    configs: fetch(`${topicPath(page)}/configs`),
    groups: fetch(path`topics/${page.parameters.topic}/groups`),
    trash: loadTrashRetention(page, fetch),
  }),
  view: (page) => {
    const { topic } = page.parameters;
    return [
      heading(
        {
          up: [name(topic), ["topics", topic]],
          title: "Delete records",
          about: "Deletes the oldest records, for all consumers. The topic and its settings stay.",
        },
        page,
      ),
      part(page, "topic", (known) => (page.state.done ? done(page, page.state.done) : deletion(page, known))),
    ];
  },
};

function deletion(page, topic) {
  page.state.weekAgo ??= fieldTime(Date.now() - 7 * 86_400_000);
  const [before, partitions] = [end(page), selectedPartitions(page)];
  const body = before === null || partitions === undefined ? null : { before, partitions };
  const plan = body && preview(page, `${topicPath(page)}/delete-records`, body);
  const remove = () =>
    perform(page, "delete", async () => {
      page.state.done = await post(`${topicPath(page)}/delete-records`, { ...body, execute: true });
    });
  const records = plan?.value ? deletedRecords(plan.value) : null;
  return form(
    {},
    remove,
    h(
      "div",
      { class: "side-by-side" },
      choices(page, "before", "Delete", [
        ["end", "all records: the topic becomes empty"],
        [
          "time",
          "records before a point in time",
          textField(page, "time", `Delete records before (${zone()})`, {
            type: "datetime-local",
            step: "1",
            initial: page.state.weekAgo,
          }),
        ],
        [
          "offset",
          "records before an offset",
          textField(page, "offset", "First offset to keep, in each partition", { inputmode: "numeric" }),
        ],
      ]),
      textField(page, "partitions", "Partitions", {
        placeholder: "all",
        hint: "For example 0,3-5",
        wrong:
          partitions === undefined
            ? "Enter numbers and ranges, such as 0,3-5"
            : fieldError(plan?.error, "partitions"),
      }),
    ),
    body === null
      ? notice("", "Select what to delete to see the effect.")
      : plan.error?.field !== "partitions" &&
          showPreview(plan, (plan) => [h("h2", {}, summary(plan)), unread(page), changes(plan)]),
    h("div", {}, trashNote(page.data.trash, topic.name)),
    textField(page, "name", "Enter the topic's name to confirm"),
    failureOf(page, "delete"),
    h(
      "div",
      { class: "buttons" },
      submitButton(page, "delete", records > 0 ? `Delete ${plural(records, "record")}` : "Delete", {
        danger: true,
        refused: refusal(page, topic, plan, records),
      }),
      h("a", { class: "button", href: address(["topics", topic.name]) }, "Cancel"),
    ),
  );
}

/** Why nothing can be deleted, or null. */
function refusal(page, topic, plan, records) {
  if (!session.may_change) return "This console is read-only";
  if (!allowed(topic.rights, "delete")) return "Your user may not delete records of this topic";
  const policy = page.data.configs?.configs.find(({ key }) => key === "cleanup.policy")?.value;
  if (policy === "compact") return "Records of a compacted topic cannot be deleted by offset. Change its cleanup.policy first";
  if (!plan) return "Select what to delete first";
  if (records === 0) return "There are no records to delete";
  if (valueOf(page, "name") !== topic.name) return "Enter the topic's name first";
  return plan.value ? null : "The effect is not known yet";
}

/** `before` of the request. Null while the form is incomplete. */
function end(page) {
  const chosen = valueOf(page, "before");
  if (chosen === "" || chosen === "end") return chosen || null;
  if (chosen === "time") {
    const time = new Date(valueOf(page, "time", page.state.weekAgo)).getTime();
    return Number.isNaN(time) ? null : { time };
  }
  const text = valueOf(page, "offset").trim();
  return /^\d{1,15}$/.test(text) ? { offset: Number(text) } : null;
}

/** `partitions` of the request. Undefined if they are invalid. */
function selectedPartitions(page) {
  const text = valueOf(page, "partitions").trim();
  return text === "" ? null : (partitionNumbers(text) ?? undefined);
}

const deletedRecords = ({ partitions }) => partitions.reduce((sum, row) => sum + row.new_start - row.start, 0);

function summary(plan) {
  const changed = plan.partitions.filter((row) => row.new_start > row.start).length;
  return changed === 0
    ? "There are no records to delete"
    : `This deletes ${plural(deletedRecords(plan), "record")} in ${plural(changed, "partition")}`;
}

/** Consumer groups that may still need the records. */
function unread(page) {
  const behind = (page.data.groups?.groups ?? []).filter((group) => group.lag > 0);
  return (
    behind.length > 0 &&
    notice(
      "warn",
      h("strong", {}, `${plural(behind.length, "consumer group")} may not have read all of them: `),
      behind
        .slice(0, 5)
        .flatMap(({ group, lag }, i) => [
          i > 0 ? ", " : "",
          h("a", { href: address(["groups", group]) }, name(group)),
          ` (${plural(lag, "record")} behind)`,
        ]),
    )
  );
}

function changes(plan) {
  const columns = [
    { title: "Partition", class: "main", cell: (row) => row.partition },
    { title: "First offset", number: true, cell: (row) => row.start },
    { title: "New first offset", number: true, cell: (row) => h("strong", {}, row.new_start) },
    { title: "Deleted", number: true, cell: (row) => count(row.new_start - row.start) },
    plan.executed && { title: "Error", cell: (row) => row.error && h("span", { class: "bad" }, visible(row.error)) },
  ];
  return [
    table({ label: "Partitions", columns, rows: plan.partitions.slice(0, SHOWN), key: (row) => row.partition }),
    plan.partitions.length > SHOWN && h("p", { class: "quiet" }, `And ${count(plan.partitions.length - SHOWN)} more.`),
  ];
}

function done(page, result) {
  const failed = result.partitions.filter((row) => row.error !== null);
  return [
    failed.length > 0
      ? notice("warn", `The records in ${plural(failed.length, "partition")} could not be deleted.`)
      : notice(
          "good",
          h("strong", {}, `${plural(deletedRecords(result), "record")} deleted. `),
          h("a", { href: address(["topics", page.parameters.topic]) }, "Back to the topic"),
        ),
    changes(result),
  ];
}
