// Creates a connector from a plugin.

import { post } from "../api.js";
import { checkedFields, enteredSettings, enterSettings, parseSettings } from "../connector-fields.js";
import { failureOf, form, perform, select, setValue, submitButton, textField, valueOf } from "../form.js";
import { heading } from "../heading.js";
import { part } from "../notice.js";
import { preview } from "../preview.js";
import { address } from "../route.js";
import { visible } from "../text.js";
import { h } from "../view.js";
import { refusal } from "./connector-settings.js";

export const newConnectorPage = {
  title: () => "New connector",
  load: (page, fetch) => {
    const clusters = fetch("connect").then(({ clusters }) => clusters.map(({ connect }) => connect));
    const plugins = async (connect) => ({ connect, ...(await fetch("connect/plugins", { connect })) });
    return { clusters, plugins: clusters.then(([first]) => plugins(page.query.connect ?? first)) };
  },
  view: (page) => [
    heading({ up: ["Kafka Connect", ["connect"]], title: "New connector" }, page),
    part(page, "plugins", (plugins) => connectorForm(page, page.data.clusters, plugins)),
  ],
};

function connectorForm(page, clusters, { connect, plugins }) {
  const plugin = valueOf(page, "plugin", "");
  const connector = valueOf(page, "name").trim();
  const config = Object.fromEntries(Object.entries(enteredSettings(page)).filter(([, text]) => text !== ""));
  const body = { connect, name: connector, config: { ...config, "connector.class": plugin } };
  const plan = plugin === "" ? null : preview(page, "connectors", body);
  const create = () =>
    perform(page, "create", async () => {
      await post("connectors", { ...body, execute: true });
      page.continueTo(address(["connect", connect, connector]));
    });
  const refused =
    plan === null
      ? "Select a plugin first"
      : connector === ""
        ? "Enter a name"
        : plan.pending
          ? "Checking the settings"
          : refusal(plan);
  const options = plugins.map(({ class: className, type }) => [
    className,
    `${visible(className.split(".").at(-1))} (${visible(type)})`,
  ]);
  return form(
    {},
    create,
    clusters.length > 1 &&
      h(
        "p",
        {},
        "Kafka Connect cluster: ",
        clusters.map((other, i) => [
          i > 0 ? ", " : "",
          other === connect
            ? h("strong", {}, visible(other))
            : h("a", { href: address(["new-connector"], { connect: other }) }, visible(other)),
        ]),
      ),
    h(
      "div",
      { class: "side-by-side" },
      select(page, "plugin", "Plugin", [["", "Select a plugin"], ...options], { hint: visible(plugin) }),
      textField(page, "name", "Name", { placeholder: "orders-to-files" }),
    ),
    pasteField(page, plugins),
    plan && checkedFields(page, plan),
    failureOf(page, "create"),
    h(
      "div",
      { class: "buttons" },
      submitButton(page, "create", "Create", { refused }),
      h("a", { class: "button", href: address(["connect"]) }, "Cancel"),
    ),
  );
}

/** Fills the form from a configuration, for example from the documentation of a plugin. */
function pasteField(page, plugins) {
  const text = valueOf(page, "pasted");
  const settings = text.trim() === "" ? null : parseSettings(text);
  const apply = () => {
    const { name, "connector.class": plugin, ...others } = settings;
    // Plugins also have short names, such as FileStreamSink.
    const isNamed = ({ class: known }) =>
      known === plugin || known.endsWith(`.${plugin}`) || known.endsWith(`.${plugin}Connector`);
    setValue(page, "plugin", plugins.find(isNamed)?.class ?? valueOf(page, "plugin"));
    if (name) setValue(page, "name", String(name));
    setValue(page, "pasted", "");
    enterSettings(page, others);
  };
  return h(
    "details",
    {},
    h("summary", {}, "Paste settings"),
    textField(page, "pasted", "JSON, or lines of key=value", {
      rows: 5,
      wrong: text.trim() !== "" && settings === null ? "These are no settings" : null,
    }),
    h("button", { type: "button", disabled: settings === null, onclick: apply }, "Fill in the form"),
  );
}
