// Shows, searches and filters the messages of a topic, or follows new ones.

import { saveCsv, saveJson } from "../download.js";
import { refine } from "../filter.js";
import { count, plural } from "../format.js";
import { messageFilters, searchParameters } from "../message-filters.js";
import { followWidth, messageList } from "../message-list.js";
import { empty, failureNotice, notice } from "../notice.js";
import { Search } from "../search.js";
import { Tail } from "../tail.js";
import { h } from "../view.js";
import { fetchTopic, topicHeading, topicPath } from "./topic.js";

export const messagesPage = {
  title: (page) => `Messages of ${page.parameters.topic}`,
  load: (page, fetch) => ({ topic: fetchTopic(page, fetch) }),
  enter: (page) => {
    page.state.source?.close();
    page.state.whole = null;
    page.state.source = page.query.live ? follow(page) : startSearch(page);
    page.left.signal.addEventListener("abort", () => page.state.source.close(), { once: true });
    followWidth(page);
  },
  view: (page) => [
    topicHeading(page),
    messageFilters(page, page.state.source.error),
    page.query.live ? live(page, page.state.source) : found(page, page.state.source),
  ],
};

function startSearch(page) {
  const { order, offset, time, since, until } = page.query;
  const query = { ...searchParameters(page), order, offset, time, since, until };
  const search = new Search(`${topicPath(page)}/messages`, query, () => page.redraw());
  search.more();
  return search;
}

const follow = (page) =>
  new Tail(topicPath(page), searchParameters(page), {
    changed: () => page.redraw(),
    held: () => Boolean(page.query.message) || isBeingRead(),
  });

/** Whether the user has scrolled down, or has the pointer or focus in the list. */
const isBeingRead = () => window.scrollY > 200 || document.querySelector(".panes:is(:hover, :focus-within)") !== null;

/** The error of a search or live view, unless it is beside the filter. */
function failure(page, error, title) {
  if (!error || error.field === "filter") return null;
  const isFormat = error.field === "key_format" || error.field === "value_format";
  const reset = () => refine(page, { key_format: null, value_format: null });
  return [
    failureNotice(error, title),
    isFormat && h("div", {}, h("button", { type: "button", onclick: reset }, "Use automatic formats")),
  ];
}

function found(page, search) {
  const { messages, running, end, error } = search;
  const isFiltered = page.query.search || page.query.filter;
  const status = isFiltered
    ? `Searched ${plural(search.records, "record")}, found ${count(messages.length)}`
    : plural(messages.length, "message");
  const resume = () => {
    search.more();
    page.redraw();
  };
  // Trying again does not help against a mistake in a field.
  if (error?.field) return failure(page, error, "The messages could not be loaded");
  return [
    messages.length === 0 && !running && !error && end && !page.query.message
      ? nothing(page)
      : messageList(page, page.parameters.topic, messages),
    failure(page, error, "The messages could not be loaded"),
    search.unavailable.length > 0 &&
      notice("warn", `${plural(search.unavailable.length, "partition")} without a leader cannot be read.`),
    h(
      "div",
      { class: "below" },
      h("span", { role: "status", class: "quiet" }, running ? `${status} so far …` : status),
      running
        ? h("button", { type: "button", onclick: () => search.pause() }, "Stop")
        : !end && h("button", { type: "button", onclick: resume }, isFiltered ? "Continue" : "More"),
      messages.length > 0 && saving(page, messages),
    ),
  ];
}

const saving = (page, messages) =>
  h(
    "span",
    { class: "saving" },
    "Save as ",
    h(
      "button",
      { type: "button", class: "quiet-button", onclick: () => saveJson(page.parameters.topic, messages) },
      "JSON",
    ),
    h(
      "button",
      { type: "button", class: "quiet-button", onclick: () => saveCsv(page.parameters.topic, messages) },
      "CSV",
    ),
  );

function nothing(page) {
  const { search, filter, offset, time, since, until } = page.query;
  if (filter)
    return empty(
      "No messages found",
      "Check the names of the fields. ",
      h("code", {}, 'key = "alice"'),
      " and ",
      h("code", {}, 'header.source = "web"'),
      " filter by key and header.",
    );
  if (search)
    return empty("No messages found", "Try a shorter text or another starting point. The search ignores case.");
  if (since || until) return empty("No messages in this period", "Choose another time.");
  if (offset || time)
    return empty(
      "No messages after this point",
      "Choose an earlier starting point, or turn on “Live” to wait for new messages.",
    );
  if (page.query.isolation)
    return empty("No committed messages", "Select read_uncommitted to see aborted and open transactions.");
  return empty("No messages yet", "Write one on the “Produce” tab, or turn on “Live” to wait for new messages.");
}

function live(page, tail) {
  const state = tail.connected ? "Waiting for new messages" : "Connecting";
  const showNew = () => {
    page.query = { ...page.query, message: undefined };
    window.scrollTo(0, 0);
    tail.show();
  };
  return [
    failure(page, tail.error, "The live view has ended"),
    !tail.error &&
      h(
        "p",
        { class: "live", role: "status" },
        h("span", { class: tail.connected ? "pulse" : "pulse off" }),
        tail.messages.length === 0 ? `${state} …` : tail.connected ? "Live" : "Reconnecting …",
        tail.skipped > 0 &&
          h("span", { class: "quiet" }, `, ${count(tail.skipped)} skipped, because there are too many to show`),
      ),
    tail.waiting.length > 0 &&
      notice(
        "",
        h(
          "button",
          { type: "button", class: "quiet-button", onclick: showNew },
          `Show ${plural(tail.waiting.length, "new message")}`,
        ),
      ),
    messageList(page, page.parameters.topic, tail.messages),
  ];
}
