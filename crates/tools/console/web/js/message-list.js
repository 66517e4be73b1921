// A list of messages beside the selected one. On narrow screens, the details are below the selected line.

import { get } from "./api.js";
import { fieldText, filteredFields } from "./filtered-fields.js";
import { shortTime, zone } from "./format.js";
import { selectedFormats } from "./format-field.js";
import { step } from "./keyboard.js";
import { idOf, messageDetails, messagePath, transactionLabel } from "./message.js";
import { contentSummary } from "./payload.js";
import { visible } from "./text.js";
import { h } from "./view.js";

/** Same as in message-panes.css. */
const TWO_PANES = "(min-width: 1100px)";
/** While the user steps through the list, whole messages are only loaded after this pause. */
const STEP_PAUSE_MS = 150;
/** Browsers limit how often a page may change its address. */
const ADDRESS_PAUSE_MS = 400;

/** Number of filtered fields that get a column. */
const FIELDS_MAX = 3;
/** Width of a character of keys. Each row is a grid of its own, so the browser cannot fit the columns. */
const MONOSPACE_PX = 8;

const hasTwoPanes = () => matchMedia(TWO_PANES).matches;

/** Redraws the page when the window becomes wide enough for two panes. */
export function followWidth(page) {
  if (page.state.followsWidth) return;
  page.state.followsWidth = true;
  matchMedia(TWO_PANES).addEventListener?.("change", () => page.redraw(), { signal: page.left.signal });
}

export function messageList(page, topic, messages) {
  const two = hasTwoPanes();
  const id = page.query.message ?? (two && messages.length > 0 ? idOf(messages[0]) : null);
  const selected = id && wholeMessage(page, topic, id, messages);
  const details = selected && messageDetails(page, topic, selected);
  const isListed = messages.some((message) => idOf(message) === id);
  const fields = filteredFields(page.query.filter ?? "").slice(0, FIELDS_MAX);
  const rows = messages.map((message) => ({
    message,
    values: fields.map((field) => [visible(field.title), visible(fieldText(field, message))]),
  }));
  return h(
    "div",
    { class: "panes" },
    h(
      "div",
      { "--columns": columnWidths(rows, fields) },
      heads(fields),
      // A link can name a message that is not in the list any more.
      !two && !isListed && details,
      h(
        "ul",
        { class: "messages", "aria-label": "Messages", onkeydown: stepWithArrows },
        rows.map((row) => line(page, row, idOf(row.message) === id, !two && details)),
      ),
    ),
    two && details && h("section", { class: "pane", "aria-label": "Selected message", tabindex: "0", key: id }, details),
  );
}

/** Each column is as wide as its longest text, within limits. The value gets the rest. */
function columnWidths(rows, fields) {
  const longest = (textOf, min, max) => Math.min(Math.max(min, ...rows.map((row) => String(textOf(row)).length)), max);
  const monospace = (characters) => `minmax(0, ${characters * MONOSPACE_PX}px)`;
  const keyOf = ({ message: { key } }) => (key?.format === "hex" ? "1 B of binary data" : (key?.text ?? ""));
  return [
    // The separators in a time are narrower than its digits.
    `${longest(({ message }) => shortTime(message.time), 12, 19) - 1}ch`,
    `${longest(({ message }) => message.partition, 4, 6)}ch`,
    `${longest(({ message }) => message.offset, 5, 19) + 0.5}ch`,
    monospace(longest(keyOf, 6, 36)),
    ...fields.map(({ title }, i) => monospace(longest(({ values }) => values[i][1], title.length, 16))),
    "minmax(120px, 1fr)",
  ].join(" ");
}

const heads = (fields) =>
  h(
    "div",
    { class: "heads", "aria-hidden": "true" },
    h("span", {}, `Time, ${zone()}`),
    h("span", { class: "position", title: "Partition" }, "Part."),
    h("span", { class: "position" }, "Offset"),
    h("span", {}, "Key"),
    fields.map(({ title }) => h("span", {}, visible(title))),
    h("span", {}, "Value"),
  );

/** A message in the list. `details` is false if they are in the second pane. */
function line(page, { message, values }, isSelected, details) {
  const select = () => selectMessage(page, idOf(message));
  const toggle = () => selectMessage(page, isSelected ? null : idOf(message));
  const role = hasTwoPanes()
    ? { "aria-current": isSelected ? "true" : null, onfocus: select, onclick: select }
    : { "aria-expanded": String(isSelected), onclick: toggle };
  return h(
    "li",
    { key: idOf(message), class: isSelected ? "open" : null },
    h(
      "button",
      { type: "button", class: "row line", ...role },
      h("span", { class: "time" }, shortTime(message.time)),
      h("span", { class: "position" }, h("span", { class: "unseen" }, "Partition "), message.partition),
      h("span", { class: "position" }, h("span", { class: "unseen" }, "Offset "), message.offset),
      h("span", { class: "key" }, contentSummary(message.key)),
      values.map(([title, text]) =>
        h("span", { class: "filtered" }, h("span", { class: "unseen" }, `${title} `), h("bdi", {}, text)),
      ),
      h("span", { class: "value" }, transactionLabel(message), contentSummary(message.value)),
    ),
    isSelected && details,
  );
}

/** Selects a message. The address names it, so that a link shows the same search and message. */
function selectMessage(page, id) {
  if ((page.query.message ?? null) === id) return;
  page.query = { ...page.query, message: id ?? undefined };
  page.redraw();
  clearTimeout(page.state.naming);
  const before = location.hash;
  page.state.naming = setTimeout(() => {
    // A link changes the address some time before the page is notified.
    if (!page.left.signal.aborted && location.hash === before) history.replaceState(null, "", page.addressWith({}));
  }, ADDRESS_PAUSE_MS);
}

function stepWithArrows(event) {
  const distance = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!distance || !event.target.matches(".row")) return;
  event.preventDefault();
  step(distance);
}

const isCut = (message) =>
  [message.key, message.value, ...message.headers.map((header) => header.value)].some((content) => content?.cut);

/** The message from the list. If the list has truncated it or does not contain it, loads the whole message. */
function wholeMessage(page, topic, id, messages) {
  const listed = messages.find((message) => idOf(message) === id) ?? null;
  if (listed && !isCut(listed)) return listed;
  const loading = page.state.whole;
  if (loading?.id === id) return loading.message;
  loading?.stop.abort();
  const next = { id, message: listed, stop: new AbortController() };
  page.state.whole = next;
  setTimeout(() => load(page, topic, next), listed ? STEP_PAUSE_MS : 0);
  return listed;
}

async function load(page, topic, whole) {
  if (page.left.signal.aborted || whole.stop.signal.aborted) return;
  page.left.signal.addEventListener("abort", () => whole.stop.abort(), { once: true });
  const [partition, offset] = whole.id.split(":");
  try {
    whole.message = await get(messagePath(topic, partition, offset), selectedFormats(page), whole.stop.signal);
  } catch (error) {
    if (whole.stop.signal.aborted) return;
    whole.message = { ...(whole.message ?? missing(partition, offset)), error };
  }
  page.redraw();
}

/** Stands for a message that cannot be loaded. */
const missing = (partition, offset) => ({
  partition: visible(partition),
  offset: visible(offset ?? ""),
  time: null,
  time_of: "create",
  key: null,
  value: null,
  headers: [],
  size: null,
});
