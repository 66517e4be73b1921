// The fields for the settings of a connector, with the plugin's validation beside each of them.

import { searchable } from "./filter.js";
import { select, textField, valueOf } from "./form.js";
import { plural } from "./format.js";
import { parseWithoutRounding } from "./json.js";
import { failureNotice, waiting } from "./notice.js";
import { name, visible } from "./text.js";
import { h } from "./view.js";

const FIELD = "setting ";

/** The settings that the user has entered: { key: text }. */
export const enteredSettings = (page) =>
  Object.fromEntries(
    Object.entries(page.state.form ?? {})
      .filter(([field]) => field.startsWith(FIELD))
      .map(([field, text]) => [field.slice(FIELD.length), text]),
  );

/** Enters settings into the form. */
export function enterSettings(page, settings) {
  const fields = Object.entries(settings).map(([key, value]) => [FIELD + key, String(value)]);
  page.state.form = { ...page.state.form, ...Object.fromEntries(fields) };
  page.redraw();
}

/** The differences between the form and the current `config`: { set, remove }. An empty field removes its setting. */
export function changedSettings(page, config) {
  const current = new Map(config.map(({ key, value, secret }) => [key, secret ? "" : value]));
  const entered = Object.entries(enteredSettings(page)).filter(([key, text]) => text !== (current.get(key) ?? ""));
  const isRemoved = ([key, text]) => text === "" && current.has(key);
  return {
    set: Object.fromEntries(entered.filter(([, text]) => text !== "")),
    remove: entered.filter(isRemoved).map(([key]) => key),
  };
}

/** These are set elsewhere in the form. */
const OWN = ["name", "connector.class"];

/** The fields with the result of a dry run. After a failed one, the fields stay, so that the user can correct them. */
export function checkedFields(page, plan, config = []) {
  const checked = plan.value ?? plan.last;
  if (checked === undefined && !plan.error) return waiting("Checking the settings");
  return [plan.error && failureNotice(plan.error), connectorFields(page, checked?.fields ?? [], config)];
}

/**
 * The fields of a plugin. Required ones and those with a value come first. `config` are the current settings, and
 * `page.state.search` finds the others.
 */
function connectorFields(page, fields, config) {
  const current = new Map(config.map((setting) => [setting.key, setting]));
  const known = new Set(fields.map(({ key }) => key));
  // Settings of converters and transformations are not part of the plugin's definition.
  const others = [...current.keys(), ...Object.keys(enteredSettings(page))].filter((key) => !known.has(key));
  const all = [...fields, ...[...new Set(others)].map(undeclared)].filter(({ key }) => !OWN.includes(key));
  const isFirst = ({ key, required, errors }) =>
    required || current.has(key) || valueOf(page, FIELD + key) !== "" || errors.length > 0;
  const search = (page.state.search ?? "").toLowerCase();
  const more = all.filter((field) => !isFirst(field));
  const matching = more.filter(({ key, title }) => `${key} ${title}`.toLowerCase().includes(search));
  const shown = page.state.allFields || search ? matching : matching.filter(({ importance }) => importance === "high");
  const show = (field) => settingField(page, field, current.get(field.key));
  return h(
    "div",
    { class: "connector-fields" },
    all.filter(isFirst).map(show),
    more.length > 0 && [
      h(
        "div",
        { class: "bar-above", key: "more" },
        h("h2", {}, "More settings"),
        h("input", {
          ...searchable("Find a setting"),
          "aria-label": "Find a setting",
          value: page.state.search ?? "",
          oninput: (event) => {
            page.state.search = event.target.value;
            page.redraw();
          },
        }),
      ),
      shown.map(show),
      shown.length < matching.length &&
        h(
          "button",
          {
            type: "button",
            key: "all",
            onclick: () => {
              page.state.allFields = true;
              page.redraw();
            },
          },
          `Show ${plural(matching.length - shown.length, "more setting")}`,
        ),
    ],
  );
}

const undeclared = (key) => ({
  key,
  type: "string",
  required: false,
  default: null,
  importance: "low",
  documentation: "",
  title: "",
  secret: false,
  recommended: [],
  errors: [],
});

function settingField(page, field, setting) {
  const { key, type, required, recommended, errors } = field;
  const initial = setting === undefined || setting.secret ? "" : setting.value;
  const secret = field.secret || setting?.secret;
  // A new form is full of missing values, which are no mistakes yet.
  const isTouched = `${FIELD}${key}` in (page.state.form ?? {}) || setting !== undefined;
  const wrong = isTouched && errors.length > 0 ? visible([...new Set(errors)].join(" ")) : null;
  const hint = [required && "Required.", withoutTags(field.documentation)].filter(Boolean).join(" ");
  const placeholder = setting?.secret ? "unchanged" : (field.default ?? "");
  const label = [
    name(key),
    field.title && letters(field.title) !== letters(key) && h("span", { class: "quiet" }, ` ${visible(field.title)}`),
  ];
  const control =
    type === "boolean"
      ? select(
          page,
          FIELD + key,
          label,
          [
            ["", `default${field.default === null ? "" : ` (${field.default})`}`],
            ["true", "true"],
            ["false", "false"],
          ],
          { initial, hint },
        )
      : textField(page, FIELD + key, label, {
          initial,
          hint,
          wrong,
          placeholder: visible(placeholder),
          type: secret ? "password" : "text",
          autocomplete: secret ? "new-password" : "off",
          list: recommended.length > 0 ? `values-${key}` : null,
        });
  return h(
    "div",
    { key },
    control,
    recommended.length > 0 &&
      h(
        "datalist",
        { id: `values-${key}` },
        recommended.map((value) => h("option", { value, key: value })),
      ),
  );
}

/** Titles such as "Tasks max" only repeat the key. */
const letters = (text) => text.toLowerCase().replaceAll(/[^a-z0-9]/g, "");

const HINT_MAX = 300;

/** Kafka's documentation contains HTML. It is shown as text, so only the tags are removed. */
function withoutTags(text) {
  const plain = visible(
    text
      .replace(/<\/?[a-z][^<>]*>/gi, "")
      .replace(/\s+/g, " ")
      .trim(),
  );
  return plain.length > HINT_MAX ? `${plain.slice(0, HINT_MAX)} …` : plain;
}

/** Parses pasted settings: JSON, also with "name" and "config", or lines of key=value. Null if there are none. */
export function parseSettings(text) {
  try {
    const json = parseWithoutRounding(text);
    if (json === null || typeof json !== "object" || Array.isArray(json)) return null;
    const nested = json.config !== null && typeof json.config === "object";
    return nested ? { ...json.config, ...(json.name && { name: json.name }) } : json;
  } catch {
    const lines = text.split("\n").map((line) => /^\s*([^#=\s][^=]*?)\s*=\s*(.*?)\s*$/.exec(line));
    const pairs = lines.filter(Boolean).map(([, key, value]) => [key, value]);
    return pairs.length === 0 ? null : Object.fromEntries(pairs);
  }
}
