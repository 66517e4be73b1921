// Registers a schema. The registry first checks whether it is compatible.

import { post } from "../api.js";
import { levelMeaning, levelName, TYPES } from "../compatibility.js";
import { failureOf, form, perform, select, setValue, submitButton, textField, valueOf } from "../form.js";
import { heading } from "../heading.js";
import { formatJson } from "../json.js";
import { notice, part } from "../notice.js";
import { preview, showPreview } from "../preview.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";

/** Adds a version to an existing subject. The form starts with the latest one. */
export const newVersionPage = {
  title: (page) => `New version of ${visible(page.parameters.subject)}`,
  load: (page, fetch) => ({ latest: fetch("subject/version", { name: page.parameters.subject }) }),
  view: (page) => {
    const { subject } = page.parameters;
    return [
      heading({ up: [name(subject), ["schemas", subject]], title: "New version" }, page),
      part(page, "latest", (latest) => schemaForm(page, subject, latest)),
    ];
  },
};

export const newSchemaPage = {
  title: () => "New subject",
  view: (page) => [
    heading({ up: ["Schemas", ["schemas"]], title: "New subject" }, page),
    schemaForm(page, valueOf(page, "subject", page.query.subject ?? "").trim(), null),
  ],
};

const EXAMPLES = {
  avro: '{\n  "type": "record",\n  "name": "Order",\n  "fields": [\n    { "name": "id", "type": "long" }\n  ]\n}',
  json: '{\n  "type": "object",\n  "properties": {\n    "id": { "type": "integer" }\n  }\n}',
  protobuf: 'syntax = "proto3";\n\nmessage Order {\n  int64 id = 1;\n}',
};

function schemaForm(page, subject, latest) {
  const type = latest?.type ?? valueOf(page, "type", "avro");
  const schema = valueOf(page, "schema", latest ? readable(latest) : EXAMPLES[type]);
  const referenceText = valueOf(page, "references", (latest?.references ?? []).map(referenceLine).join("\n"));
  const references = parseReferences(referenceText);
  const wrong = type === "protobuf" ? null : syntaxError(schema);
  const isComplete = subject !== "" && schema.trim() !== "" && wrong === null && references !== null;
  const body = { subject, type, schema, references };
  const plan = isComplete ? preview(page, "subject/register", body) : null;
  const register = () =>
    perform(page, "register", async () => {
      const { version } = await post("subject/register", { ...body, execute: true });
      page.continueTo(address(["schemas", subject], { registered: version }));
    });
  return form(
    {},
    register,
    !latest &&
      h(
        "div",
        { class: "side-by-side" },
        textField(page, "subject", "Subject", {
          initial: page.query.subject ?? "",
          placeholder: "orders-value",
          hint: "TOPIC-value or TOPIC-key, unless your serializers use other names",
          created: (field) => field.focus(),
        }),
        select(page, "type", "Type", Object.entries(TYPES), { initial: "avro" }),
      ),
    h(
      "div",
      { class: "wide-field" },
      textField(page, "schema", "Schema", { initial: schema, rows: 18, wrong }),
      h("input", {
        type: "file",
        "aria-label": "Read the schema from a file",
        accept: ".avsc,.json,.proto,.txt",
        onchange: (event) => readFile(page, event.target.files[0]),
      }),
    ),
    h(
      "details",
      { open: referenceText !== "" },
      h("summary", {}, "References to other schemas"),
      textField(page, "references", "References", {
        initial: referenceText,
        rows: 2,
        placeholder: "shop/money.proto = money-value:2",
        hint: "One per line: name in this schema = subject:version",
        wrong: references === null ? "Enter lines such as shop/money.proto = money-value:2" : null,
      }),
    ),
    plan && showPreview(plan, (plan) => verdict(plan, latest)),
    failureOf(page, "register"),
    h(
      "div",
      { class: "buttons" },
      submitButton(page, "register", "Register", { refused: refusal(plan, isComplete) }),
      h("a", { class: "button", href: address(latest ? ["schemas", subject] : ["schemas"]) }, "Cancel"),
    ),
  );
}

function refusal(plan, isComplete) {
  if (!session.may_change) return "This console is read-only";
  if (!isComplete) return "Enter a subject and a valid schema";
  if (plan.pending) return "Checking the schema";
  if (plan.error) return "The registry does not accept this schema";
  if (plan.value.version !== null) return "The subject already has this schema";
  return plan.value.compatible ? null : "The schema is not compatible";
}

function verdict(plan, latest) {
  if (plan.version !== null) return notice("", `This schema is already registered as version ${plan.version}.`);
  const level = `${levelName(plan.compatibility)}: ${levelMeaning(plan.compatibility)}`;
  if (plan.compatible)
    return notice(
      "good",
      latest
        ? `The schema is compatible and becomes version ${latest.version + 1} or later. `
        : "The schema becomes the first version. ",
      latest && h("span", { class: "quiet" }, level),
    );
  return notice(
    "bad",
    h("strong", {}, "The schema is not compatible with older versions"),
    h(
      "ul",
      {},
      plan.reasons.map(({ reason, advice }) => h("li", {}, visible(reason), advice && [" ", visible(advice)])),
    ),
    plan.reasons.length === 0 && h("p", {}, "The registry gives no reason."),
    h("p", { class: "quiet" }, `The required compatibility is ${level}`),
  );
}

const readable = ({ type, schema }) =>
  type === "protobuf"
    ? schema
    : formatJson(schema)
        .map(([, piece]) => piece)
        .join("");

const FILE_BYTES_MAX = 1024 * 1024;

async function readFile(page, file) {
  if (!file) return;
  const text = await file.slice(0, FILE_BYTES_MAX).text();
  setValue(page, "schema", text);
}

const referenceLine = ({ name, subject, version }) => `${name} = ${subject}:${version}`;

/** Parses lines of "name = subject:version". Null if one is invalid. */
export function parseReferences(text) {
  const lines = text.split("\n").filter((line) => line.trim() !== "");
  const found = lines.map((line) => /^\s*(\S.*?)\s*=\s*(\S.*):(\d{1,9})\s*$/.exec(line));
  return found.includes(null)
    ? null
    : found.map(([, name, subject, version]) => ({ name, subject, version: Number(version) }));
}

/** Where JSON is invalid, or null. */
export function syntaxError(text) {
  try {
    JSON.parse(text);
    return null;
  } catch ({ message }) {
    const position = /at position (\d+)/.exec(message);
    const reason = message.replace(/ in JSON.*| \(line.*|^JSON\.parse: /g, "");
    if (text.trim() === "") return "Enter a schema";
    return position
      ? `Line ${text.slice(0, Number(position[1])).split("\n").length}: ${visible(reason)}`
      : visible(reason);
  }
}
