// Creates a topic. A dry run shows the cluster's defaults.

import { post } from "../api.js";
import { failureOf, form, perform, submitButton, textField, valueOf } from "../form.js";
import { plural } from "../format.js";
import { heading } from "../heading.js";
import { notice } from "../notice.js";
import { preview, showPreview } from "../preview.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { settingValue } from "../units.js";
import { h } from "../view.js";

export const newTopicPage = {
  title: () => "New topic",
  view: (page) => {
    const body = {
      name: valueOf(page, "name").trim(),
      partitions: number(valueOf(page, "partitions")),
      replicas: number(valueOf(page, "replicas")),
      configs: settings(valueOf(page, "configs")),
    };
    const create = () =>
      perform(page, "create", async () => {
        await post("topics", { ...body, execute: true });
        page.continueTo(address(["topics", body.name]));
      });
    const plan = body.name === "" ? null : preview(page, "topics", body);
    return [
      heading({ up: ["Topics", ["topics"]], title: "New topic" }, page),
      form(
        { class: "narrow" },
        create,
        textField(page, "name", "Name", {
          hint: "Letters, digits, dots, dashes and underscores",
          created: (field) => field.focus(),
        }),
        h(
          "div",
          { class: "side-by-side" },
          textField(page, "partitions", "Partitions", {
            inputmode: "numeric",
            placeholder: "cluster default",
            wrong: notANumber(valueOf(page, "partitions")),
          }),
          textField(page, "replicas", "Replication factor", {
            inputmode: "numeric",
            placeholder: "cluster default",
            wrong: notANumber(valueOf(page, "replicas")),
          }),
        ),
        textField(page, "configs", "Settings", {
          rows: 4,
          placeholder: "retention.ms=7d\ncleanup.policy=compact",
          hint: "One key=value per line. You can change them later.",
        }),
        plan &&
          showPreview(plan, (plan) =>
            notice(
              "",
              `The topic gets ${plural(plan.partitions, "partition")} with ${plural(plan.replicas, "replica")} each.`,
            ),
          ),
        failureOf(page, "create"),
        h(
          "div",
          { class: "buttons" },
          submitButton(page, "create", "Create", {
            refused: session.may_change
              ? plan?.value
                ? null
                : "Enter a name and valid settings"
              : "This console is read-only",
          }),
        ),
      ),
    ];
  },
};

const notANumber = (text) => (text.trim() !== "" && number(text) === null ? "Enter a number" : null);

const number = (text) => (/^\s*\d+\s*$/.test(text) ? Number(text) : null);

/** Parses lines of key=value. */
function settings(text) {
  const lines = text.split("\n").filter((line) => line.trim() !== "");
  return Object.fromEntries(
    lines.map((line) => {
      const [key, value = ""] = line.split(/=(.*)/s);
      return [key.trim(), settingValue(key.trim(), value)];
    }),
  );
}
