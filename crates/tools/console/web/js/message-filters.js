// The controls above a list of messages. Their state is in the URL.

import { queryField, refine, searchField, selectField } from "./filter.js";
import { fieldTime, zone } from "./format.js";
import { partitionNumbers } from "./numbers.js";
import { visible } from "./text.js";
import { h } from "./view.js";

/** The parameters of the API for the search, the filter and the partitions. */
export function searchParameters({ query }) {
  const { search, in: where, filter, partitions, isolation, key_format, value_format } = query;
  return {
    search,
    in: search ? where : null,
    filter,
    partitions: partitionNumbers(partitions ?? "")?.join(","),
    isolation,
    key_format,
    value_format,
  };
}

const PLACES = [
  ["any", "anywhere"],
  ["key", "in keys"],
  ["value", "in values"],
  ["header", "in headers"],
];

const ISOLATION_LEVELS = [
  ["", "read_uncommitted"],
  ["read_committed", "read_committed"],
];

/** `error` is the error of the current search. */
export function messageFilters(page, error) {
  const { search, live } = page.query;
  return [
    h(
      "div",
      { class: "bar-above", role: "search" },
      searchField(page, "Find text"),
      search &&
        selectField("Where to search", page.query.in ?? "any", PLACES, (value) =>
          refine(page, { in: value === "any" ? null : value }),
        ),
      !live && startField(page),
      partitionsField(page),
      selectField("Isolation level", page.query.isolation ?? "", ISOLATION_LEVELS, (isolation) =>
        refine(page, { isolation }),
      ),
      h(
        "label",
        { class: "check" },
        h("input", {
          type: "checkbox",
          checked: Boolean(live),
          onchange: (event) => refine(page, { live: event.target.checked ? "true" : null }),
        }),
        "Live",
      ),
    ),
    fieldFilter(page, error),
  ];
}

function partitionsField(page) {
  const { partitions } = page.query;
  const isWrong = partitions && partitionNumbers(partitions) === null;
  return [
    queryField(page, "partitions", "Partitions", {
      key: "partitions",
      class: "short",
      placeholder: "all partitions",
      "aria-invalid": isWrong ? "true" : null,
    }),
    isWrong && h("span", { class: "bad", role: "alert" }, "Enter numbers and ranges, such as 0,3-5"),
  ];
}

/** A filter such as `total > 490`. A mistake is shown below it, with its place. */
function fieldFilter(page, error) {
  const mistake = error?.field === "filter" ? error : null;
  return h(
    "div",
    { class: "field-filter" },
    queryField(page, "filter", "Filter by field", {
      class: "code",
      // A filter that is only half typed would be a mistake.
      pause: 700,
      placeholder: 'Filter by field: total > 490 and customer = "frank"',
      "aria-invalid": mistake ? "true" : null,
    }),
    mistake && mistakeIn(page.query.filter ?? "", mistake),
  );
}

function mistakeIn(filter, { message, position }) {
  // The server counts characters, and not parts of them.
  const characters = [...filter];
  const [before, after] = [characters.slice(0, position), characters.slice(position)];
  const excerpt = [before.slice(-20).join(""), h("mark", {}, after.slice(0, 20).join("") || "\u00a0")];
  return h(
    "p",
    { class: "bad", role: "alert" },
    `At character ${position + 1}: ${visible(message)}. `,
    h("code", {}, excerpt.map((part) => (part.tag ? part : visible(part)))),
  );
}

const STARTS = [
  ["newest", "newest first"],
  ["oldest", "oldest first"],
  ["time", "starting at a time"],
  ["range", "between two times"],
  ["offset", "starting at an offset"],
];

/** Selects where the list starts. Fields for times or an offset appear as soon as they are selected. */
function startField(page) {
  const { start, order, offset, time, since, until } = page.query;
  const stated = offset ? "offset" : time ? "time" : since || until ? "range" : (order ?? "newest");
  const chosen = start ?? stated;
  const choose = (value) =>
    refine(page, {
      start: ["time", "range", "offset"].includes(value) ? value : null,
      order: value === "newest" ? null : "oldest",
      offset: null,
      time: null,
      since: null,
      until: null,
    });
  return [
    selectField("Where to start", chosen, STARTS, choose),
    chosen === "offset" &&
      queryField(page, "offset", "Offset", {
        key: "offset",
        class: "short",
        inputmode: "numeric",
        placeholder: "offset",
        toQuery: (text) => (/^\d{1,15}$/.test(text) ? text : null),
      }),
    chosen === "time" && timeField(page, "time", "Time"),
    chosen === "range" && [timeField(page, "since", "From"), "–", timeField(page, "until", "To")],
    (chosen === "time" || chosen === "range") && h("span", { class: "quiet" }, zone()),
  ];
}

const timeField = (page, name, label) =>
  queryField(page, name, label, {
    key: name,
    type: "datetime-local",
    step: "1",
    shown: page.query[name] ? fieldTime(Number(page.query[name])) : "",
    toQuery: (text) => new Date(text).getTime() || null,
  });
