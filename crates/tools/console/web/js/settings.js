// Shows and edits the settings of a topic or broker. Changed settings come first.

import { post } from "./api.js";
import { searchable } from "./filter.js";
import { failureOf, form, perform, select, submitButton, textField, valueOf } from "./form.js";
import { bytes, duration } from "./format.js";
import { empty } from "./notice.js";
import { session } from "./session.js";
import { name, visible } from "./text.js";
import { settingValue, unitHint } from "./units.js";
import { h } from "./view.js";

const SOURCES = {
  topic: "set for this topic",
  broker: "set for this broker",
  cluster: "default for all brokers",
  static: "from the configuration file",
  default: "",
};

/** `path` is the API path of the settings. `mayAlter` is whether the user may change them. */
export function settings(page, path, configs, mayAlter) {
  const search = (page.state.search ?? "").toLowerCase();
  const found = configs.filter((config) => config.key.toLowerCase().includes(search));
  const [set, unset] = [found.filter((config) => !config.is_default), found.filter((config) => config.is_default)];
  const list = (title, configs) =>
    configs.length > 0 &&
    h(
      "section",
      {},
      h("h2", {}, title),
      h(
        "ul",
        { class: "settings" },
        configs.map((config) => setting(page, path, config, mayAlter)),
      ),
    );
  return [
    h(
      "div",
      { class: "bar-above" },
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
    found.length === 0 && empty("No settings found", "Try another part of the name."),
    list("Changed", set),
    list("Default", unset),
  ];
}

function setting(page, path, config, mayAlter) {
  const open = page.state.editing === config.key;
  const edit = () => {
    page.state.editing = open ? null : config.key;
    page.state.form = { value: config.value ?? "" };
    page.state.failed = null;
    page.redraw();
  };
  const editable = session.may_change && mayAlter && !config.read_only;
  return h(
    "li",
    { key: config.key, class: open ? "open" : null },
    h(
      "div",
      { class: "setting" },
      h("button", { type: "button", class: "key row", "aria-expanded": String(open), onclick: edit }, config.key),
      h("span", { class: "value" }, config.sensitive ? "hidden" : name(config.value ?? ""), meaning(config)),
      h("span", { class: "source quiet" }, SOURCES[config.source] ?? config.source),
    ),
    open &&
      h(
        "div",
        { class: "detail" },
        config.documentation && h("p", {}, visible(config.documentation)),
        editable
          ? editor(page, path, config)
          : h(
              "p",
              { class: "quiet" },
              config.read_only
                ? "This setting is in the broker's configuration file. Changes require a restart."
                : "The console is read-only, or your user may not change this setting.",
            ),
      ),
  );
}

/** A readable form of durations and sizes, such as "7 days". */
function meaning({ key, value }) {
  const number = Number(value);
  if (value === null || value === "" || !Number.isFinite(number)) return null;
  if (number === -1 && /\.(ms|bytes)$/.test(key)) return h("span", { class: "quiet" }, " no limit");
  if (number < 1000 || number >= Number.MAX_SAFE_INTEGER) return null;
  if (key.endsWith(".ms")) return h("span", { class: "quiet" }, ` ${duration(number)}`);
  return key.endsWith("bytes") && h("span", { class: "quiet" }, ` ${bytes(number)}`);
}

function editor(page, path, config) {
  const change = (body) => () =>
    perform(page, "setting", async () => {
      await post(path, { set: {}, reset: [], ...body, execute: true });
      page.state.editing = null;
      await page.load({ fresh: true });
    });
  const value = settingValue(config.key, valueOf(page, "value"));
  const control =
    config.type?.toLowerCase() === "boolean"
      ? select(page, "value", "New value", [
          ["true", "true"],
          ["false", "false"],
        ])
      : textField(page, "value", "New value", { hint: unitHint(config.key), created: (field) => field.focus() });
  return form(
    { class: "in-line" },
    change({ set: { [config.key]: value } }),
    control,
    submitButton(page, "setting", "Save", {
      refused: value === (config.value ?? "") ? "The value has not changed" : null,
    }),
    !config.is_default && h("button", { type: "button", onclick: change({ reset: [config.key] }) }, "Reset to default"),
    failureOf(page, "setting"),
  );
}
