// Sends the dead letters of a share group back to their original topics, with a preview.

import { post } from "../api.js";
import { checkbox, failureOf, form, perform, setValue, submitButton, valueOf } from "../form.js";
import { count, plural } from "../format.js";
import { heading } from "../heading.js";
import { notice } from "../notice.js";
import { preview, refreshPreview, showPreview } from "../preview.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";

export const redrivePage = {
  title: (page) => `Dead letters of ${visible(page.parameters.group)}`,
  view: (page) => [
    heading(
      {
        up: [name(page.parameters.group), ["groups", page.parameters.group]],
        title: "Send dead letters back",
        about: "Appends the records that the group gave up on to their original topics. No record is sent twice.",
      },
      page,
    ),
    page.state.done ? done(page, page.state.done) : redriveForm(page),
  ],
};

function redriveForm(page) {
  const { group } = page.parameters;
  const plan = preview(page, "group/redrive", { group });
  const unsendable = (plan.value?.unsendable ?? []).reduce((sum, { letters }) => sum + letters, 0);
  // The preview cannot know which records a topic refuses.
  const maySkip = unsendable > 0 || page.state.failed?.error.message.includes("cannot be sent back") === true;
  const skipped = unsendable > 0 ? plural(unsendable, "dead letter") : "dead letters that cannot be sent back";
  const skips = maySkip && valueOf(page, "skip", false);
  const send = () =>
    perform(page, "send", async () => {
      const { dead_letter_topic, until, complete } = plan.value;
      const body = { group, dead_letter_topic, until, skip_unsendable: skips, execute: true };
      try {
        const result = await post("group/redrive", body);
        page.state.done = { ...result, complete: complete && result.complete };
      } finally {
        // Even a failed run may have sent some of the records.
        setValue(page, "skip", false);
        refreshPreview(page);
      }
    });
  const label = plan.value?.records > 0 ? `Send ${plural(plan.value.records, "record")} back` : "Continue";
  return form(
    {},
    send,
    showPreview(plan, (report) => [
      h("h2", {}, `${plural(report.records, "record")} to send back from `, name(report.dead_letter_topic)),
      !report.complete && notice("", "These are only the first dead letters. You can send the next ones afterwards."),
      details(report),
    ]),
    maySkip && checkbox(page, "skip", `Leave out ${skipped}, also in later runs`),
    failureOf(page, "send"),
    h(
      "div",
      { class: "buttons" },
      submitButton(page, "send", label, { refused: refusal(plan.value, unsendable > 0 && !skips) }),
      h("a", { class: "button", href: address(["groups", group]) }, "Cancel"),
    ),
  );
}

/** Why nothing can be sent, or null. */
function refusal(report, isBlocked) {
  if (!session.may_change) return "This console is read-only";
  if (!report) return "The effect is not known yet";
  if (isBlocked) return "Some dead letters cannot be sent back";
  const hasNews = report.records + report.duplicates + report.expired + report.unsendable.length > 0;
  return hasNews || !report.complete ? null : "There are no new dead letters";
}

function details(report) {
  const columns = [
    {
      title: "Topic",
      class: "main",
      cell: (row) => h("a", { href: address(["topics", row.topic]) }, name(row.topic)),
    },
    { title: "Records", number: true, cell: (row) => count(row.records) },
  ];
  const link = ({ partition, offset }) => {
    const href = address(["topics", report.dead_letter_topic, "messages", String(partition), String(offset)]);
    return [" ", h("a", { href }, `${partition}:${offset}`)];
  };
  const notes = report.notes.map((note) => h("p", {}, visible(note)));
  return [
    report.topics.length > 0 && table({ label: "Topics", columns, rows: report.topics, key: (row) => row.topic }),
    notes.length > 0 && notice("warn", notes),
    report.unsendable.map(({ letters, message, examples }) =>
      notice(
        "bad",
        h("strong", {}, `${plural(letters, "dead letter")} cannot be sent back: ${message}.`),
        h("p", {}, "The first are at (partition:offset)", examples.map(link)),
      ),
    ),
  ];
}

function done(page, result) {
  const again = () => {
    page.state.done = null;
    page.redraw();
  };
  return [
    notice(
      result.complete ? "good" : "warn",
      h("strong", {}, `Sent ${plural(result.records, "record")} back. `),
      !result.complete && "More dead letters are left.",
    ),
    details(result),
    h(
      "div",
      { class: "buttons" },
      h("button", { type: "button", onclick: again }, "Check for more"),
      h("a", { class: "button", href: address(["groups", result.group]) }, "Back to the group"),
    ),
  ];
}
