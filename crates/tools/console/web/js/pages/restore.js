// Restores a topic from the cluster's backup. A time line shows which moments can be restored.

import { post } from "../api.js";
import { checkbox, failureOf, form, perform, setValue, submitButton, textField, valueOf } from "../form.js";
import { duration, fieldTime, plural, time, zone } from "../format.js";
import { heading } from "../heading.js";
import { empty, notice, part } from "../notice.js";
import { preview, showPreview } from "../preview.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { h } from "../view.js";

/** Gaps that are listed. The time line shows all. */
const GAPS_LISTED = 5;
const WIDTH = 1000;
/** A gap of a few seconds in a week must still be visible. */
const GAP_WIDTH_MIN = 2;

export const restorePage = {
  title: () => "Restore a topic",
  load: (_, fetch) => ({ backup: fetch("backup") }),
  view: (page) => [
    heading({ up: ["Topics", ["topics"]], title: "Restore a topic" }, page),
    part(page, "backup", (backup) =>
      backup.first_ms === 0
        ? empty("No restore points yet", "The first one appears shortly after the backup was enabled.")
        : [timeline(page, backup), gaps(backup), restoreForm(page, backup)],
    ),
  ],
};

/** The chosen time in milliseconds. NaN while the field is incomplete. */
const chosen = (page, backup) => new Date(valueOf(page, "time", fieldTime(backup.last_ms))).getTime();

function timeline(page, backup) {
  const length = Math.max(backup.last_ms - backup.first_ms, 1);
  const x = (moment) => ((moment - backup.first_ms) / length) * WIDTH;
  const choose = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    const share = Math.min(Math.max((event.clientX - box.left) / box.width, 0), 1);
    setValue(page, "time", fieldTime(backup.first_ms + share * length));
  };
  const gap = ({ from_ms, until_ms }) =>
    h("rect", {
      key: from_ms,
      class: "gap",
      x: x(from_ms).toFixed(1),
      width: Math.max(x(until_ms) - x(from_ms), GAP_WIDTH_MIN).toFixed(1),
      height: 1,
    });
  const at = x(chosen(page, backup));
  return h(
    "figure",
    { class: "timeline" },
    h(
      "svg",
      {
        viewBox: `0 0 ${WIDTH} 1`,
        preserveAspectRatio: "none",
        role: "img",
        "aria-label": `The backup begins at ${time(backup.first_ms)} and ends at ${time(backup.last_ms)}, with ${plural(backup.gaps.length, "gap")}.`,
        onclick: choose,
      },
      h("rect", { key: "covered", class: "covered", width: WIDTH, height: 1 }),
      backup.gaps.map(gap),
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

function restoreForm(page, backup) {
  const topic = valueOf(page, "topic", page.query.topic ?? "").trim();
  const moment = chosen(page, backup);
  const name = valueOf(page, "name").trim() || topic;
  const configs = { "strom.restore.topic": `${topic}@${Number.isNaN(moment) ? "" : new Date(moment).toISOString()}` };
  if (valueOf(page, "missing", false)) configs["strom.restore.allow.missing"] = "true";
  const body = { name, partitions: null, replicas: null, configs };
  const restore = () =>
    perform(page, "restore", async () => {
      await post("topics", { ...body, execute: true });
      location.hash = address(["topics", name, "partitions"]);
    });
  const plan = topic === "" || Number.isNaN(moment) ? null : preview(page, "topics", body);
  return form(
    { class: "narrow" },
    restore,
    textField(page, "topic", "Topic in the backup", {
      initial: page.query.topic ?? "",
      hint: "It may have been deleted since",
      created: (field) => field.focus(),
    }),
    textField(page, "time", "Point in time", {
      type: "datetime-local",
      step: "1",
      initial: fieldTime(backup.last_ms),
      hint: `In ${zone()}. You can also click on the time line.`,
    }),
    textField(page, "name", "Name of the new topic", {
      placeholder: topic,
      hint: "If the topic still exists, it stays as it is, and the new one needs another name",
    }),
    checkbox(page, "missing", "Restore it even if the backup lacks some of its records"),
    plan &&
      showPreview(plan, (plan) =>
        notice("", `The new topic gets ${plural(plan.partitions, "partition")}, and keeps all records.`),
      ),
    failureOf(page, "restore"),
    h(
      "div",
      { class: "buttons" },
      submitButton(page, "restore", "Restore", {
        refused: session.may_change
          ? plan?.value
            ? null
            : "Enter a topic and a time in the backup"
          : "This console is read-only",
      }),
    ),
  );
}
