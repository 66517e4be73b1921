// Lists the trash, and restores a topic from the backup. A time line shows the backup's moments and deletions.

import { post } from "../api.js";
import { checkbox, failureOf, form, perform, setValue, submitButton, textField, valueOf } from "../form.js";
import { count, duration, fieldTime, plural, time, zone } from "../format.js";
import { heading } from "../heading.js";
import { empty, notice, part } from "../notice.js";
import { preview, showPreview } from "../preview.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";
import { trashList } from "./trash.js";

/** Gaps that are listed. The time line shows all. */
const GAPS_LISTED = 5;
/** Deleted topics that are listed. The name in the form narrows them down. */
const DELETED_LISTED = 10;
const WIDTH = 1000;
/** A gap of a few seconds in a week must still be visible. */
const GAP_WIDTH_MIN = 2;

export const restorePage = {
  title: () => "Restore a topic",
  load: (_, fetch) => ({ trash: fetch("trash"), backup: fetch("backup") }),
  view: (page) => [
    heading({ up: ["Topics", ["topics"]], title: "Restore a topic" }, page),
    h("section", {}, h("h2", {}, "Trash"), trashList(page)),
    h("section", {}, h("h2", {}, "Backup"), backupPart(page)),
  ],
};

function backupPart(page) {
  const failure = page.failures.backup;
  // Most clusters have none. An unreadable backup has the same kind of error.
  if (failure?.message.includes("has no backup")) return h("p", { class: "quiet" }, visible(failure.message));
  return part(page, "backup", (backup) =>
    backup.first_ms === 0
      ? empty("No restore points yet", "The first one appears shortly after the backup was enabled.")
      : [timeline(page, backup), gaps(backup), restoreForm(page, backup), deletedTopics(page, backup)],
  );
}

const topicOf = (page) => valueOf(page, "topic", page.query.topic ?? "").trim();

/** The field shows whole seconds, so the exact time is kept beside it. */
function chooseTime(page, moment) {
  page.state.exactTime = moment;
  setValue(page, "time", fieldTime(moment));
}

/** The chosen time in milliseconds. Null selects the last restore point with the topic. */
function chosen(page, backup) {
  const typed = new Date(valueOf(page, "time")).getTime();
  if (Number.isNaN(typed)) return null;
  const isMeant = (moment) => Math.floor(moment / 1000) * 1000 === typed;
  return [page.state.exactTime, backup.last_ms].find(isMeant) ?? typed;
}

function timeline(page, backup) {
  const length = Math.max(backup.last_ms - backup.first_ms, 1);
  const x = (moment) => ((moment - backup.first_ms) / length) * WIDTH;
  const choose = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    const share = Math.min(Math.max((event.clientX - box.left) / box.width, 0), 1);
    chooseTime(page, Math.round(backup.first_ms + share * length));
  };
  const gap = ({ from_ms, until_ms }) =>
    h("rect", {
      key: from_ms,
      class: "gap",
      x: x(from_ms).toFixed(1),
      width: Math.max(x(until_ms) - x(from_ms), GAP_WIDTH_MIN).toFixed(1),
      height: 1,
    });
  const deletion = (topic) =>
    h(
      "path",
      { key: keyOf(topic), class: "deletion", d: `M${Math.min(x(topic.deleted_ms), WIDTH).toFixed(1)} 0V0.5` },
      h("title", {}, `${visible(topic.name)} was deleted at ${time(topic.deleted_ms)}`),
    );
  const at = x(chosen(page, backup) ?? backup.last_ms);
  return h(
    "figure",
    { class: "timeline" },
    h(
      "svg",
      {
        viewBox: `0 0 ${WIDTH} 1`,
        preserveAspectRatio: "none",
        role: "img",
        "aria-label": `The backup begins at ${time(backup.first_ms)} and ends at ${time(backup.last_ms)}, with ${plural(backup.gaps.length, "gap")} and ${plural(backup.deleted_topics.length, "deleted topic")}.`,
        onclick: choose,
      },
      h("rect", { key: "covered", class: "covered", width: WIDTH, height: 1 }),
      backup.gaps.map(gap),
      backup.deleted_topics.map(deletion),
      at >= 0 && at <= WIDTH && h("path", { key: "chosen", class: "chosen", d: `M${at.toFixed(1)} 0V1` }),
    ),
    h(
      "figcaption",
      {},
      h("span", {}, `Oldest: ${shortTime(backup.first_ms)}`),
      h("span", {}, `Newest: ${shortTime(backup.last_ms)}`),
    ),
  );
}

const shortTime = (moment) => time(moment).slice(0, 16);

function gaps({ gaps }) {
  if (gaps.length === 0) return null;
  const listed = gaps.slice(-GAPS_LISTED).reverse();
  const line = ({ from_ms, until_ms }) =>
    h("li", { key: from_ms }, `${shortTime(from_ms)} to ${shortTime(until_ms)} (${duration(until_ms - from_ms)})`);
  const title = gaps.length > listed.length ? `The last ${listed.length} of ${gaps.length} gaps` : "Gaps";
  return notice("warn", h("strong", {}, `${title}, which cannot be restored`), h("ul", {}, listed.map(line)));
}

const keyOf = (topic) => `${topic.name}@${topic.deleted_ms}`;

function deletedTopics(page, { deleted_topics: all }) {
  if (all.length === 0) return null;
  const matching = all.filter((topic) => topic.name.includes(topicOf(page)));
  const rows = (matching.length > 0 ? matching : all).slice(0, DELETED_LISTED);
  // The exact time of its deletion selects a topic, also if others have had its name.
  const select = (topic) => () => {
    setValue(page, "topic", topic.name);
    chooseTime(page, topic.deleted_ms);
    document.querySelector("input[name=name]")?.focus();
  };
  const button = (topic) =>
    h(
      "button",
      { type: "button", class: "quiet-button", "aria-label": `Restore ${visible(topic.name)}`, onclick: select(topic) },
      "Restore …",
    );
  const columns = [
    { title: "Topic", cell: (topic) => name(topic.name) },
    { title: "Partitions", number: true, minor: true, cell: (topic) => count(topic.partitions) },
    { title: "Deleted", minor: true, cell: (topic) => time(topic.deleted_ms).slice(0, 19) },
    { title: "Action", cell: button },
  ];
  return h(
    "section",
    {},
    h("h2", {}, "Deleted topics in the backup"),
    table({ label: "Deleted topics", columns, rows, key: keyOf }),
    all.length > rows.length &&
      h("p", { class: "quiet" }, `${count(rows.length)} of ${count(all.length)}. Enter a name above to find others.`),
  );
}

function planNotice({ partitions, restored_from: source }, isLast) {
  const moment = Date.parse(source?.split("@")[1]);
  const point = isLast ? "the last restore point with this topic, currently that of" : "the restore point of";
  return notice(
    "",
    `The new topic gets ${plural(partitions, "partition")}, and keeps all records.`,
    !Number.isNaN(moment) && ` They come from ${point} ${time(moment)}.`,
  );
}

function restoreForm(page, backup) {
  const topic = topicOf(page);
  const moment = chosen(page, backup);
  const newName = valueOf(page, "name").trim() || topic;
  const configs = { "strom.restore.topic": moment === null ? topic : `${topic}@${new Date(moment).toISOString()}` };
  if (valueOf(page, "missing", false)) configs["strom.restore.allow.missing"] = "true";
  const body = { name: newName, partitions: null, replicas: null, configs };
  const restore = () =>
    perform(page, "restore", async () => {
      await post("topics", { ...body, execute: true });
      page.continueTo(address(["topics", newName, "partitions"]));
    });
  const plan = topic === "" ? null : preview(page, "topics", body);
  return form(
    { class: "narrow" },
    restore,
    textField(page, "topic", "Topic in the backup", {
      initial: page.query.topic ?? "",
      hint: "It may have been deleted since",
    }),
    textField(page, "time", "Point in time", {
      type: "datetime-local",
      step: "1",
      hint: `Leave it empty for the last restore point with the topic. In ${zone()}. You can also click on the time line.`,
    }),
    textField(page, "name", "Name of the new topic", {
      placeholder: topic,
      hint: "If the topic still exists, it stays as it is, and the new one needs another name",
    }),
    checkbox(page, "missing", "Restore it even if the backup lacks some of its records"),
    plan && showPreview(plan, (plan) => planNotice(plan, moment === null)),
    failureOf(page, "restore"),
    h(
      "div",
      { class: "buttons" },
      submitButton(page, "restore", "Restore", {
        refused: session.may_change
          ? plan?.value
            ? null
            : "Enter a topic that the backup has"
          : "This console is read-only",
      }),
    ),
  );
}
