// Shows a message with all its parts.

import { path } from "./api.js";
import { copyButton } from "./copy.js";
import { bytes, time, zone } from "./format.js";
import { formatField, selectedFormats } from "./format-field.js";
import { failureNotice, notice } from "./notice.js";
import { contentDetails, contentSummary, schemaOf } from "./payload.js";
import { address } from "./route.js";
import { session } from "./session.js";
import { name, visible } from "./text.js";
import { h } from "./view.js";

export const idOf = (message) => `${message.partition}:${message.offset}`;
export const messagePath = (topic, partition, offset = "") => path`topics/${topic}/messages/${partition}/${offset}`;

/** The label, level and explanation for each outcome of a transaction that consumers may not see. */
const OUTCOMES = {
  aborted: ["aborted", "bad", "The transaction of this message was aborted. Consumers with read_committed skip it."],
  open: ["open transaction", "warn", "The transaction of this message is open. Consumers with read_committed wait."],
  unknown: ["in a transaction", "quiet", "This message belongs to a transaction whose outcome is not known yet."],
};

export function transactionLabel({ transaction }) {
  const [label, level] = OUTCOMES[transaction] ?? [];
  return label && h("span", { class: `outcome ${level}` }, label);
}

export function transactionNotice({ transaction }) {
  const [, level, explanation] = OUTCOMES[transaction] ?? [];
  return explanation && notice(level === "quiet" ? "" : "warn", explanation);
}

export function messageDetails(page, topic, message) {
  if (message.error && message.size === null) return failureNotice(message.error, "This message cannot be shown");
  const part = (title, which, content) =>
    h(
      "section",
      { key: which },
      h(
        "div",
        { class: "part-title" },
        h("h2", {}, title, content && h("span", { class: "quiet" }, ` ${bytes(content.size)}`), schemaOf(content)),
        content && content.format !== "hidden" && formatField(page, which, content),
      ),
      content?.problem && h("p", { class: "quiet" }, `Not decoded: ${visible(content.problem)}.`),
      content?.masked && h("p", { class: "quiet" }, "Some fields are masked."),
      contentDetails(page, `${idOf(message)} ${which}`, content),
      content && content.format !== "hidden" && partActions(page, topic, message, which, content),
    );
  return h(
    "div",
    { class: "detail" },
    message.error && failureNotice(message.error, "The full message could not be loaded"),
    h(
      "div",
      { class: "small-actions" },
      h(
        "span",
        { class: "quiet" },
        `${message.time_of === "append" ? "Appended" : "Created"} at ${time(message.time)} ${zone(message.time ?? undefined)}, `,
        bytes(message.size),
      ),
      messageLinks(page, topic, message),
    ),
    transactionNotice(message),
    part("Value", "value", message.value),
    part("Key", "key", message.key),
    message.headers.length > 0 &&
      h(
        "section",
        { key: "headers" },
        h("h2", {}, "Headers"),
        h(
          "dl",
          { class: "headers" },
          message.headers.map((header) =>
            h("div", {}, h("dt", {}, name(header.name)), h("dd", {}, contentSummary(header.value))),
          ),
        ),
      ),
  );
}

function messageLinks(page, topic, message) {
  const own = ["topics", topic, "messages", String(message.partition), String(message.offset)];
  const again = { from: idOf(message), ...selectedFormats(page) };
  return [
    page.parameters.offset === undefined && h("a", { href: address(own, selectedFormats(page)) }, "Open"),
    session.may_change && h("a", { href: address(["topics", topic, "produce"], again) }, "Send again …"),
  ];
}

function partActions(page, topic, message, which, content) {
  const own = messagePath(topic, message.partition, message.offset);
  return h(
    "div",
    { class: "small-actions" },
    copyButton(page, `${idOf(message)} ${which}`, content.text),
    h("a", { href: `api/${own}/${which}`, download: "" }, "Download"),
  );
}
