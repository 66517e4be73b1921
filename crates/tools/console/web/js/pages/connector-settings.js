// Edits the settings of a connector. The plugin checks them while the user types.

import { post } from "../api.js";
import { changedSettings, checkedFields } from "../connector-fields.js";
import { failureOf, form, perform, submitButton } from "../form.js";
import { plural } from "../format.js";
import { heading } from "../heading.js";
import { notice, part } from "../notice.js";
import { preview } from "../preview.js";
import { address } from "../route.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";
import { connectorOf, fetchConnector } from "./connector.js";

export const connectorSettingsPage = {
  title: (page) => `Settings of ${visible(page.parameters.connector)}`,
  load: (page, fetch) => ({ connector: fetchConnector(page, fetch) }),
  view: (page) => {
    const { connect, connector } = page.parameters;
    return [
      heading({ up: [name(connector), ["connect", connect, connector]], title: "Edit settings" }, page),
      part(page, "connector", ({ config }) => settingsForm(page, config)),
    ];
  },
};

function settingsForm(page, config) {
  const own = address(["connect", page.parameters.connect, page.parameters.connector]);
  const changes = changedSettings(page, config);
  const changed = Object.keys(changes.set).length + changes.remove.length;
  const body = { ...connectorOf(page), ...changes };
  const plan = preview(page, "connector/config", body);
  const save = () =>
    perform(page, "save", async () => {
      await post("connector/config", { ...body, execute: true });
      page.continueTo(own);
    });
  const refused = changed === 0 ? "Nothing has changed" : plan.pending ? "Checking the settings" : refusal(plan);
  return form(
    {},
    save,
    checkedFields(page, plan, config),
    changed > 0 && changeList(changes, config),
    failureOf(page, "save"),
    h(
      "div",
      { class: "buttons" },
      submitButton(page, "save", "Save", { refused }),
      h("a", { class: "button", href: own }, "Cancel"),
    ),
  );
}

/** Why the settings cannot be saved, or null. */
export function refusal({ error, value }) {
  if (error) return "The settings could not be checked";
  return value.errors > 0
    ? `${plural(value.errors, "setting")} ${value.errors === 1 ? "is" : "are"} missing or wrong`
    : null;
}

function changeList({ set, remove }, config) {
  const before = new Map(config.map((setting) => [setting.key, setting]));
  const shown = (setting, text) => (setting?.secret ? "a new secret" : name(text));
  return notice(
    "",
    h("strong", {}, "Saving restarts the tasks with these changes:"),
    h(
      "ul",
      {},
      Object.entries(set).map(([key, text]) =>
        h(
          "li",
          { key },
          name(key),
          before.has(key) && !before.get(key).secret ? [": ", name(before.get(key).value), " → "] : " = ",
          shown(before.get(key), text),
        ),
      ),
      remove.map((key) => h("li", { key }, name(key), " is removed")),
    ),
  );
}
