// Deletes a topic. The user has to enter its name.

import { path, post } from "../api.js";
import { isBackedUp, loadBackup } from "../backup-state.js";
import { failureOf, form, perform, submitButton, textField, valueOf } from "../form.js";
import { count, plural } from "../format.js";
import { heading } from "../heading.js";
import { notice, part } from "../notice.js";
import { address } from "../route.js";
import { allowed, session } from "../session.js";
import { name, visible } from "../text.js";
import { loadTrashRetention, skipsTrash, trashNote } from "../trash-state.js";
import { h } from "../view.js";
import { fetchTopic, topicPath } from "./topic.js";

export const deleteTopicPage = {
  title: (page) => `Delete ${visible(page.parameters.topic)}`,
  load: (page, fetch) => ({
    topic: fetchTopic(page, fetch),
    groups: fetch(path`topics/${page.parameters.topic}/groups`),
    trash: loadTrashRetention(page, fetch),
    backup: loadBackup(page, fetch),
    configs: fetch(`${topicPath(page)}/configs`).catch(() => null),
  }),
  view: (page) => {
    const { topic } = page.parameters;
    return [
      heading({ up: [name(topic), ["topics", topic]], title: ["Delete ", name(topic)] }, page),
      part(page, "topic", (known) => deletion(page, known, page.data.groups?.groups ?? [])),
    ];
  },
};

function deletion(page, topic, groups) {
  const remove = () =>
    perform(page, "delete", async () => {
      await post(`${topicPath(page)}/delete`);
      page.continueTo(address(["topics"]));
    });
  const refused = !session.may_change
    ? "This console is read-only"
    : !allowed(topic.rights, "delete")
      ? "Your user may not delete this topic"
      : valueOf(page, "name") !== topic.name
        ? "Enter the topic's name first"
        : null;
  const records = topic.records === null ? "all records" : plural(topic.records, "record");
  const contents = `${records} in ${plural(topic.partitions, "partition")}`;
  return form(
    { class: "narrow" },
    remove,
    isBackedUp(page.data.backup, topic, page.data.configs?.configs)
      ? h(
          "p",
          {},
          `This deletes ${contents}. The backup keeps the topic, and you can `,
          h("a", { href: address(["restore"], { topic: topic.name }) }, "restore"),
          " it until its restore points expire.",
        )
      : h("p", {}, `This ${skipsTrash(page.data.trash) ? "permanently " : ""}deletes ${contents}.`),
    h("div", {}, trashNote(page.data.trash, topic.name)),
    topic.records_per_second > 0 &&
      notice(
        "warn",
        h("strong", {}, "The topic is in use. "),
        `Clients write ${plural(Math.ceil(topic.records_per_second), "record")} per second to it. If the cluster creates topics automatically, they create it again.`,
      ),
    groups.length > 0 &&
      notice(
        "warn",
        `${count(groups.length)} consumer ${groups.length === 1 ? "group reads" : "groups read"} this topic: `,
        groups
          .slice(0, 5)
          .flatMap(({ group }, i) => [i > 0 ? ", " : "", h("a", { href: address(["groups", group]) }, name(group))]),
        groups.length > 5 && ` and ${count(groups.length - 5)} more`,
      ),
    textField(page, "name", "Enter the topic's name to confirm", { created: (field) => field.focus() }),
    failureOf(page, "delete"),
    h(
      "div",
      { class: "buttons" },
      submitButton(page, "delete", "Delete", { danger: true, refused }),
      h("a", { class: "button", href: address(["topics", topic.name]) }, "Cancel"),
    ),
  );
}
