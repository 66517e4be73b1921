// Writes a message to a topic, or sends an existing message again.

import { path, post } from "../api.js";
import { checkbox, failureOf, fieldError, form, perform, select, submitButton, textField, valueOf } from "../form.js";
import { bytes } from "../format.js";
import { selectedFormats } from "../format-field.js";
import { FORMAT_NAMES, WRITABLE_FORMATS } from "../formats.js";
import { messagePath, transactionNotice } from "../message.js";
import { draftOf, headerLines, headersOf, jsonMistake, payloadOf } from "../new-message.js";
import { notice, part } from "../notice.js";
import { preview, showPreview } from "../preview.js";
import { address } from "../route.js";
import { allowed, session } from "../session.js";
import { visible } from "../text.js";
import { h } from "../view.js";
import { fetchTopic, topicHeading, topicPath } from "./topic.js";

/** Larger messages are only checked when they are written. */
const CHECKED_MAX = 300_000;

export const producePage = {
  title: (page) => `Produce to ${page.parameters.topic}`,
  load: (page, fetch) => {
    const parts = { topic: fetchTopic(page, fetch) };
    if (session.services?.includes("schemas"))
      parts.subjects = fetch("subjects", { search: `${page.parameters.topic}-`, per_page: 500 });
    if (page.query.from) {
      const [partition, offset] = page.query.from.split(":");
      parts.source = fetch(messagePath(page.parameters.topic, partition, offset), selectedFormats(page));
    }
    return parts;
  },
  view: (page) => [
    topicHeading(page),
    page.query.from ? part(page, "source", (source) => produceForm(page, source)) : produceForm(page, null),
  ],
};

function produceForm(page, source) {
  const subjects = subjectsOf(page.parameters.topic, page.data.subjects?.items ?? []);
  const drafts = Object.fromEntries(
    ["key", "value"].map((which) => [
      which,
      draftOf(which, source ? source[which] : undefined, page.query[`${which}_format`], subjects),
    ]),
  );
  const target = source ? valueOf(page, "topic", page.parameters.topic).trim() : page.parameters.topic;
  const { body, wrong, missing } = request(page, source, drafts);
  const messages = path`topics/${target}/messages`;
  const isChecked = !wrong && !missing && target !== "" && JSON.stringify(body).length < CHECKED_MAX;
  const plan = isChecked ? preview(page, messages, body) : null;
  const error = plan ? plan.error : page.state.failed?.error;
  const write = () =>
    perform(page, "write", async () => {
      page.state.written = null;
      page.state.written = { ...(await post(messages, { ...body, execute: true })), topic: target };
    });
  const keepsPartition = source && target === page.parameters.topic && body.key === (source.key && "original");
  const isFieldError = ["key", "value", "headers", "partition"].includes(error?.field);
  return form(
    { class: "narrow" },
    write,
    page.failures.subjects &&
      notice("warn", "The schemas are not available: ", visible(page.failures.subjects.message)),
    source && transactionNotice(source),
    source && textField(page, "topic", "Topic", { initial: page.parameters.topic }),
    h(
      "div",
      { class: "side-by-side" },
      partFields(page, "key", drafts.key, subjects, error),
      textField(page, "partition", "Partition", {
        inputmode: "numeric",
        placeholder: keepsPartition ? `${source.partition}, as the original` : "by key",
        wrong: wrong ?? fieldError(error, "partition"),
      }),
    ),
    !isTombstone(page, source) && partFields(page, "value", drafts.value, subjects, error),
    checkbox(page, "tombstone", "No value (tombstone): log compaction then deletes the key", source?.value === null),
    headersField(page, source, error),
    !isFieldError && failureOf(page, "write"),
    !isFieldError && plan && showPreview(plan, (plan) => [...warnings(plan), h("p", { class: "quiet" }, summary(plan, target))]),
    page.state.written && written(page.state.written),
    h("div", { class: "buttons" }, submitButton(page, "write", source ? "Send" : "Write", { refused: refusal(page, plan, wrong, missing) })),
  );
}

/** The subjects that are named after the topic, and the part of the message that each one belongs to. */
const subjectsOf = (topic, subjects) =>
  subjects.filter((subject) => subject.topic?.topic === topic).map((subject) => ({ ...subject, part: subject.topic.part }));

const isTombstone = (page, source) => valueOf(page, "tombstone", source?.value === null);

/** Why the message cannot be written, or null. */
function refusal(page, plan, wrong, missing) {
  if (!session.may_change) return "This console is read-only";
  if (!allowed(page.data.topic?.rights, "write")) return "Your user may not write to this topic";
  if (missing) return "Enter a value first";
  // Other errors, such as an unreachable cluster, may be over when the user tries.
  return wrong || plan?.error?.field ? "Correct the mistake first" : null;
}

/** The body of the request. `wrong` is a mistake in the partition, and `missing` is true while there is no value. */
function request(page, source, drafts) {
  const valuesOf = (which) => {
    const { text, format, type } = drafts[which];
    return {
      text: valueOf(page, which, text),
      format: valueOf(page, `${which}-format`, format),
      type: valueOf(page, `${which}-type`, type).trim(),
    };
  };
  const original = (which) => (source?.[which] ? drafts[which] : null);
  const key = valuesOf("key");
  const hasNoKey = key.text === "" && original("key")?.text !== "";
  const partition = valueOf(page, "partition").trim();
  const isNumber = /^\d{1,9}$/.test(partition);
  const body = {
    partition: isNumber ? Number(partition) : null,
    key: hasNoKey ? null : payloadOf(key, original("key")),
    value: isTombstone(page, source) ? null : payloadOf(valuesOf("value"), original("value")),
  };
  const lines = source && headerLines(source.headers, source.headers_total);
  const typed = valueOf(page, "headers", lines ?? "");
  // Without this field, the message keeps its headers.
  if (!source || (lines !== null && typed !== lines)) body.headers = headersOf(typed);
  if (source) body.source = { topic: page.parameters.topic, partition: source.partition, offset: source.offset };
  const isWrong = partition !== "" && !isNumber;
  const value = valuesOf("value");
  const missing = !isTombstone(page, source) && value.text === "" && value.format !== "text" && !drafts.value.isFixed;
  return { body, missing, wrong: isWrong ? `${visible(partition)} is not the number of a partition` : null };
}

const TITLES = { key: "Key", value: "Value" };

/** The text of the key or value, and its format. */
function partFields(page, which, draft, subjects, error) {
  if (draft.isFixed)
    return h(
      "div",
      { class: "field", key: which },
      h("span", { class: "label" }, TITLES[which]),
      h("p", { class: "quiet" }, `This ${which} can only be sent unchanged.`),
    );
  const format = valueOf(page, `${which}-format`, draft.format);
  const subject = subjects.find((subject) => format === `subject:${subject.subject}`);
  const text = valueOf(page, which, draft.text);
  const mistake = format === "text" && jsonMistake(text);
  const options = [
    ...subjects.map((subject) => [
      `subject:${subject.subject}`,
      `${visible(subject.subject)} (${FORMAT_NAMES[subject.type] ?? "schema"}, version ${subject.version ?? "unknown"})`,
    ]),
    ...WRITABLE_FORMATS,
    draft.format.includes(":") && !subject && [draft.format, `${FORMAT_NAMES[draft.format.split(":")[0]]} with your schema`],
  ].filter(Boolean);
  return h(
    "div",
    { class: "fields", key: which },
    textField(page, which, TITLES[which], {
      initial: draft.text,
      rows: which === "value" ? 10 : null,
      class: "code",
      hint: which === "key" ? "Leave empty for no key" : null,
      wrong: fieldError(error, which) ?? (mistake ? `This is not valid JSON, so it is written as text. ${mistake}` : null),
    }),
    select(page, `${which}-format`, `Format of the ${which}`, options, { initial: draft.format }),
    subject?.type === "protobuf" &&
      textField(page, `${which}-type`, "Message type", { initial: draft.type, placeholder: "the first one in the schema" }),
  );
}

function headersField(page, source, error) {
  const lines = source ? headerLines(source.headers, source.headers_total) : "";
  if (lines === null) return h("p", { class: "quiet" }, "The headers are sent unchanged.");
  return textField(page, "headers", "Headers", {
    initial: lines,
    rows: 2,
    placeholder: "trace-id: 4711",
    hint: "One name: value per line",
    wrong: fieldError(error, "headers"),
  });
}

const summary = ({ partition, size }, topic) =>
  `This writes ${bytes(size)} to ${partition === null ? "any partition" : `partition ${partition}`} of ${visible(topic)}.`;

const warnings = (plan) => (plan.warnings ?? []).map((warning) => notice("warn", visible(warning)));

const written = ({ topic, partition, offset }) =>
  notice(
    "good",
    `Written to partition ${partition} at offset ${offset}. `,
    h("a", { href: address(["topics", topic, "messages", String(partition), String(offset)]) }, "Show message"),
  );
