// Lists the entries of the trash, and restores one of them to a new topic.

import { path, post } from "../api.js";
import { checkbox, failureOf, form, perform, submitButton, textField, valueOf } from "../form.js";
import { bytes, count, duration, plural, time } from "../format.js";
import { heading } from "../heading.js";
import { empty, notice, part } from "../notice.js";
import { preview, showPreview } from "../preview.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";

const LISTED = 10;
const REASONS = {
  deleted: "Deleted topic",
  expired: "Expired or deleted records",
  compacted: "Compacted records",
  truncated: "Truncated records",
  moved: "Moved replica",
  stray: "Stray log",
  damaged: "Damaged log",
};

const reasonOf = (entry) => REASONS[entry.reason] ?? visible(entry.reason);
const isDeletedTopic = (entry) => entry.reason === "deleted";
const deletedAt = (entry) => time(entry.deleted_at).slice(0, 19);
const quiet = (text) => h("p", { class: "quiet" }, text);

function warning(title, lines) {
  const items = lines.map((line) => h("li", {}, visible(line)));
  return lines.length > 0 && notice("warn", h("strong", {}, title), h("ul", {}, items));
}

/** Shows the part `trash` with `view`, or explains why this user or cluster has none. */
function trashPart(page, view) {
  const failure = page.failures.trash;
  if (failure?.kind === "forbidden") return quiet("Only users with ALTER on the cluster can see the trash.");
  if (failure?.kind === "unsupported") return quiet("This cluster has no trash. It needs Strom at feature level 10.");
  return part(page, "trash", (trash) => [warning("The trash may have more", trash.problems), view(trash)]);
}

export const trashList = (page) =>
  trashPart(page, (trash) => [
    warning("Too full to keep all deleted records", trash.full_dirs),
    trash.entries.length === 0 ? quiet("No deleted records were found.") : entries(page, trash.entries),
  ]);

function entries(page, all) {
  const initial = page.query.topic ?? "";
  const search = valueOf(page, "search", initial).trim();
  const matching = all.filter((entry) => entry.topic.includes(search));
  // Retention adds entries all the time, and these must not hide a deleted topic.
  matching.sort((a, b) => isDeletedTopic(b) - isDeletedTopic(a) || b.deleted_at - a.deleted_at);
  const rows = matching.filter((entry, i) => i < LISTED || entry.topic === search);
  const href = (entry) => address(["restore", entry.topic, entry.id]);
  const link = (entry) =>
    h("a", { href: href(entry), "aria-label": `Restore ${visible(entry.topic)} from the trash` }, "Restore …");
  const contents = (entry) => [reasonOf(entry), !entry.is_complete && h("span", { class: "warn" }, " (incomplete)")];
  const columns = [
    { title: "Topic", class: "main", cell: (entry) => name(entry.topic) },
    { title: "Contents", class: "wraps", cell: contents },
    { title: "Offsets", number: true, minor: true, cell: (entry) => count(entry.records) },
    { title: "Size", number: true, minor: true, cell: (entry) => bytes(entry.bytes) },
    { title: "Deleted", minor: true, cell: deletedAt },
    { title: "Time left", number: true, minor: true, cell: (entry) => duration(entry.remaining_ms) },
    { title: "Action", cell: link },
  ];
  return [
    h("div", { class: "bar-above" }, textField(page, "search", "Find a topic in the trash", { initial })),
    rows.length > 0 && table({ label: "Trash", columns, rows, key: href }),
    all.length > rows.length && quiet(`${count(rows.length)} of ${count(all.length)}. Enter a name to find others.`),
  ];
}

export const trashEntryPage = {
  title: (page) => `Restore ${visible(page.parameters.topic)}`,
  load: (page, fetch) => ({ trash: fetch(path`topics/${page.parameters.topic}/trash`) }),
  view: (page) => [
    heading({ up: ["Trash", ["restore"]], title: ["Restore ", name(page.parameters.topic)] }, page),
    trashPart(page, (trash) => {
      const entry = trash.entries.find(({ id }) => id === page.parameters.entry);
      return entry ? restoreForm(page, entry) : empty("The trash has no such entry", "It may have expired or been purged.");
    }),
  ],
};

function planNotice({ partitions }, entry, newName) {
  const lost = entry.groups.filter((group) => !group.is_restorable || newName !== entry.topic).map(({ group }) => group);
  return [
    notice(
      "",
      `The new topic gets ${plural(partitions, "partition")}, and keeps all records.`,
      entry.former_limits.length > 0 && ` The original had ${visible(entry.former_limits.join(", "))}.`,
    ),
    warning("These groups do not get their offsets back", lost),
  ];
}

function restoreForm(page, entry) {
  const initial = isDeletedTopic(entry) ? entry.topic : `${entry.topic}-restored`;
  const newName = valueOf(page, "name", initial).trim();
  const configs = { ...entry.restore_configs };
  if (valueOf(page, "missing", false)) configs["strom.restore.allow.missing"] = "true";
  const body = { name: newName, partitions: null, replicas: null, configs };
  const restore = () =>
    perform(page, "restore", async () => {
      await post("topics", { ...body, execute: true });
      page.continueTo(address(["topics", newName, "partitions"]));
    });
  const plan = newName === "" ? null : preview(page, "topics", body);
  const refused = !session.may_change ? "This console is read-only" : plan?.value ? null : "The preview must succeed first";
  return form(
    { class: "narrow" },
    restore,
    h("p", {}, `${reasonOf(entry)}: ${plural(entry.records, "offset")}, in the trash since ${deletedAt(entry)}.`),
    warning("Records may be missing", entry.losses),
    textField(page, "name", "Name of the new topic", {
      initial,
      hint: "If the topic still exists, it stays as it is, and the new one needs another name",
      created: (field) => field.focus(),
    }),
    checkbox(page, "missing", "Restore it even if the trash lacks some of its records"),
    plan && showPreview(plan, (plan) => planNotice(plan, entry, newName)),
    failureOf(page, "restore"),
    h("div", { class: "buttons" }, submitButton(page, "restore", "Restore", { refused })),
  );
}
