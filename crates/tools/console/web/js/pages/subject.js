// Shows the versions of a subject side by side, with what has changed.

import { post } from "../api.js";
import { LEVELS, levelMeaning, levelName, TYPES } from "../compatibility.js";
import { selectField } from "../filter.js";
import { failureOf, form, perform, select, submitButton, valueOf } from "../form.js";
import { plural } from "../format.js";
import { actionLink, heading, NOT_LOADED } from "../heading.js";
import { formatJson } from "../json.js";
import { compareLines, isChanged, withContext } from "../line-diff.js";
import { notice, part } from "../notice.js";
import { address } from "../route.js";
import { changedFields } from "../schema-fields.js";
import { session } from "../session.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";
import { subjectLink } from "./schemas.js";

const ROWS_MAX = 3000;
const CHANGES_SHOWN = 30;

export const subjectPage = {
  title: (page) => `Schema ${visible(page.parameters.subject)}`,
  load: (page, fetch) => {
    const subject = fetch("subject", { name: page.parameters.subject });
    const version = (choose) =>
      subject.then((subject) => {
        const number = choose(selectedVersions(page, subject));
        return number === null ? null : fetch("subject/version", { name: subject.subject, version: number });
      });
    return { subject, shown: version(({ shown }) => shown), before: version(({ before }) => before) };
  },
  view: (page) => {
    const { subject, shown } = page.data;
    return [
      heading(
        {
          up: ["Schemas", ["schemas"]],
          title: name(page.parameters.subject),
          about: subject ? aboutSubject(subject, shown) : NOT_LOADED,
          actions: subject ? actions(page, subject) : [],
        },
        page,
      ),
      part(page, "subject", (subject) => [
        page.query.registered && notice("good", `Version ${visible(page.query.registered)} is registered.`),
        versionBar(page, subject),
      ]),
      part(page, "shown", (shown) => comparison(page, shown, page.data.before ?? null)),
      subject && compatibility(page, subject),
    ];
  },
};

/** The version to show, and the one to compare it with: by default the latest two. */
function selectedVersions(page, { versions }) {
  const numbers = versions.map(({ version }) => version);
  const latest = versions.findLast(({ deleted }) => !deleted)?.version ?? numbers.at(-1);
  const shown = Number(page.query.version) || latest;
  const previous = numbers.findLast((number) => number < shown) ?? null;
  const chosen = page.query.with === "none" ? null : Number(page.query.with) || previous;
  return { shown, before: chosen === shown ? null : chosen };
}

const aboutSubject = ({ topic, versions }, shown) => [
  shown ? `${TYPES[shown.type]}, ` : "",
  plural(versions.length, "version"),
  topic && [
    ", for ",
    topic.part === null ? "" : `${topic.part}s of `,
    "topic ",
    h("a", { href: address(["topics", topic.topic]) }, name(topic.topic)),
  ],
  versions.every(({ deleted }) => deleted) && ", deleted",
];

function actions(page, { subject, versions, may_alter: permitted }) {
  const isDeleted = versions.every(({ deleted }) => deleted);
  return [
    actionLink("New version", ["schemas", subject, "new"], { permitted }),
    actionLink(isDeleted ? "Delete permanently …" : "Delete …", ["schemas", subject, "delete"], {
      permitted,
      query: { permanent: isDeleted ? "true" : null },
    }),
  ];
}

function versionBar(page, subject) {
  const { shown, before } = selectedVersions(page, subject);
  const options = subject.versions
    .map(({ version, deleted }) => [String(version), `version ${version}${deleted ? " (deleted)" : ""}`])
    .reverse();
  const go = (query) => location.replace(page.addressWith({ registered: null, ...query }));
  return h(
    "div",
    { class: "bar-above" },
    selectField("Version", String(shown), options, (version) => go({ version, with: null })),
    options.length > 1 && [
      "compared with",
      selectField(
        "Compared with",
        before === null ? "none" : String(before),
        [["none", "nothing"], ...options.filter(([version]) => version !== String(shown))],
        (version) => go({ with: version }),
      ),
    ],
    isPartlyDeleted(subject, shown) &&
      actionLink("Delete permanently …", ["schemas", subject.subject, "delete"], {
        permitted: subject.may_alter,
        query: { permanent: "true", version: shown },
      }),
  );
}

/** Whether this version is deleted, but others are not. */
const isPartlyDeleted = ({ versions }, shown) =>
  versions.some(({ deleted }) => !deleted) && versions.some(({ version, deleted }) => deleted && version === shown);

function comparison(page, shown, before) {
  const changes = before && before.type === shown.type ? changedFields(shown.type, before.schema, shown.schema) : [];
  const isSame = before !== null && before.schema === shown.schema;
  return h(
    "section",
    {},
    h(
      "p",
      { class: "about" },
      `Schema id ${shown.id}`,
      references("uses", shown.references),
      references("used by", shown.referenced_by),
    ),
    isSame && notice("", "Both versions are the same."),
    changes.length > 0 && changeList(changes),
    before === null
      ? h("pre", { tabindex: "0" }, visible(linesOf(shown).join("\n")))
      : !isSame && sideBySide(page, before, shown),
  );
}

const references = (title, list) =>
  list.length > 0 && [
    `, ${title} `,
    list.map(({ subject, version }, i) => [i > 0 ? ", " : "", subjectLink(subject, { version }), ` ${version}`]),
  ];

const linesOf = ({ type, schema }) =>
  (type === "protobuf"
    ? schema
    : formatJson(schema)
        .map(([, piece]) => piece)
        .join("")
  ).split("\n");

const SIGNS = { added: "+", removed: "−", changed: "±" };

function changeList(changes) {
  const change = ({ kind, field, before, after }) =>
    h(
      "li",
      { key: `${kind} ${field}` },
      h("span", { class: `sign ${kind}`, role: "img", "aria-label": kind }, SIGNS[kind]),
      h("strong", {}, name(field)),
      " ",
      kind === "changed" ? [name(before), " → ", name(after)] : name(after ?? before),
    );
  return [
    h("ul", { class: "changes", "aria-label": "Changed fields" }, changes.slice(0, CHANGES_SHOWN).map(change)),
    changes.length > CHANGES_SHOWN && h("p", { class: "quiet" }, `And ${changes.length - CHANGES_SHOWN} more.`),
  ];
}

/** Both texts in two columns. On small screens, they stand below each other. */
function sideBySide(page, before, shown) {
  const compared = (page.state.compared ??= new Map());
  const key = `${before.version}:${shown.version}`;
  if (!compared.has(key)) compared.set(key, compareLines(linesOf(before), linesOf(shown)));
  const rows = page.state.whole ? compared.get(key) : withContext(compared.get(key));
  const showAll = () => {
    page.state.whole = true;
    page.redraw();
  };
  const cell = (side, line, changed) =>
    h("td", { class: [side, changed && line && "changed"].filter(Boolean).join(" ") }, line && visible(line.text));
  return [
    h(
      "table",
      { class: "compare", "aria-label": "Both versions" },
      h(
        "thead",
        {},
        h(
          "tr",
          {},
          [before, shown].map(({ version }) => h("th", { scope: "col" }, `Version ${version}`)),
        ),
      ),
      h(
        "tbody",
        {},
        rows
          .slice(0, ROWS_MAX)
          .map((row) =>
            row.hidden
              ? h(
                  "tr",
                  { class: "hidden" },
                  h(
                    "td",
                    { colspan: 2 },
                    h(
                      "button",
                      { type: "button", class: "quiet-button", onclick: showAll },
                      `${plural(row.hidden, "unchanged line")}`,
                    ),
                  ),
                )
              : h(
                  "tr",
                  { class: isChanged(row) ? null : "same" },
                  cell("before", row.before, isChanged(row)),
                  cell("after", row.after, isChanged(row)),
                ),
          ),
      ),
    ),
    rows.length > ROWS_MAX && h("p", { class: "quiet" }, `And ${rows.length - ROWS_MAX} more lines.`),
  ];
}

const INHERIT = "";

function compatibility(page, { subject, compatibility: { level, inherited }, may_alter: mayAlter }) {
  const current = inherited ? INHERIT : level;
  const wanted = valueOf(page, "level", current);
  const save = () =>
    perform(page, "level", async () => {
      await post("subject/compatibility", { subject, level: wanted === INHERIT ? null : wanted, execute: true });
      page.state.form = {};
      await page.load({ fresh: true });
    });
  return h(
    "section",
    {},
    h("h2", {}, "Compatibility"),
    h("p", {}, `${levelName(level)}${inherited ? " (default)" : ""}: ${levelMeaning(level)}`),
    session.may_change &&
      mayAlter &&
      form(
        { class: "in-line" },
        save,
        select(page, "level", "Level for new versions", [[INHERIT, "default of the registry"], ...LEVELS], {
          initial: current,
          hint: wanted === INHERIT ? null : levelMeaning(wanted),
        }),
        submitButton(page, "level", "Save", { refused: wanted === current ? "This is the current level" : null }),
        failureOf(page, "level"),
      ),
  );
}
