// Lists the subjects of the schema registry.

import { post } from "../api.js";
import { LEVELS, levelMeaning, levelName, TYPES } from "../compatibility.js";
import { searchField, switchField } from "../filter.js";
import { failureOf, form, perform, select, submitButton, valueOf } from "../form.js";
import { actionLink, heading } from "../heading.js";
import { empty, part } from "../notice.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";

export const schemasPage = {
  title: () => "Schemas",
  load: (page, fetch) => ({
    subjects: fetch("subjects", listQuery(page, { sort: "subject", deleted: page.query.deleted, id: page.query.id })),
  }),
  view: (page) => [
    heading({ title: "Schemas", actions: page.data.subjects ? [actionLink("New subject", ["new-schema"])] : [] }, page),
    !page.failures.subjects &&
      h(
        "div",
        { class: "bar-above" },
        searchField(page, "Find a subject"),
        switchField(page, "deleted", "Include deleted subjects"),
      ),
    page.query.id &&
      h(
        "p",
        {},
        `Subjects with schema ${visible(page.query.id)}. `,
        h("a", { href: address(["schemas"]) }, "Show all"),
      ),
    page.failures.subjects?.kind === "unsupported"
      ? withoutRegistry()
      : part(page, "subjects", (list) => [subjects(page, list), pager(page, list), defaultLevel(page, list)]),
  ],
};

const withoutRegistry = () =>
  empty(
    "This console has no schema registry",
    "The cluster does not serve one. To use another registry, start the console with ",
    h("code", {}, "--schema-registry URL"),
    ".",
  );

/** A link to a subject. */
export const subjectLink = (subject, query = {}) =>
  h("a", { class: "row", href: address(["schemas", subject], query) }, name(subject));

function subjects(page, list) {
  if (list.total === 0) return nothingFound(page);
  const columns = [
    { title: "Subject", sort: "subject", class: "main", cell: ({ subject }) => subjectLink(subject) },
    { title: "Topic", cell: topicOf },
    { title: "Type", minor: true, cell: ({ type }) => TYPES[type] ?? "–" },
    {
      title: "Version",
      number: true,
      cell: ({ version, deleted }) => (deleted ? h("span", { class: "warn" }, "deleted") : (version ?? "–")),
    },
    {
      title: "Compatibility",
      minor: true,
      cell: ({ compatibility }) =>
        compatibility === null ? h("span", { class: "quiet" }, "default") : levelName(compatibility),
    },
  ];
  return table({
    label: "Subjects",
    columns,
    rows: list.items,
    key: ({ subject }) => subject,
    page,
    sorted: ["subject", "asc"],
  });
}

function topicOf({ topic }) {
  if (topic === null) return h("span", { class: "quiet" }, "–");
  return [
    h("a", { href: address(["topics", topic.topic]) }, name(topic.topic)),
    topic.part && h("span", { class: "quiet" }, ` ${topic.part}`),
  ];
}

function nothingFound(page) {
  const { search, id } = page.query;
  if (search)
    return empty(`No subject matches “${visible(search)}”`, "Your user may not see the subjects of all topics.");
  if (id) return empty("No subject has this schema", "It may have been deleted.");
  return empty("No schemas yet", "Producers register them, or you can add one with “New subject”.");
}

/** The level of subjects without their own, which users with the necessary right can change. */
function defaultLevel(page, { compatibility, may_alter: mayAlter }) {
  if (compatibility === null) return null;
  const level = valueOf(page, "level", compatibility);
  const save = () =>
    perform(page, "level", async () => {
      await post("subject/compatibility", { subject: null, level, execute: true });
      page.state.form = {};
      await page.load({ fresh: true });
    });
  const about = `The default compatibility is ${levelName(compatibility)}. ${levelMeaning(compatibility)}`;
  if (!session.may_change || !mayAlter) return h("p", { class: "quiet" }, about);
  return h(
    "details",
    {},
    h("summary", {}, `Default compatibility: ${levelName(compatibility)}`),
    form(
      { class: "in-line" },
      save,
      select(page, "level", "Compatibility of subjects without their own", LEVELS, {
        initial: compatibility,
        hint: levelMeaning(level),
      }),
      submitButton(page, "level", "Save", { refused: level === compatibility ? "This is the current level" : null }),
      failureOf(page, "level"),
    ),
  );
}
