// Deletes a subject or one of its versions, with a preview.

import { post } from "../api.js";
import { failureOf, form, perform, select, submitButton, textField, valueOf } from "../form.js";
import { plural } from "../format.js";
import { heading } from "../heading.js";
import { notice, part } from "../notice.js";
import { preview, showPreview } from "../preview.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";
import { subjectLink } from "./schemas.js";

export const deleteSchemaPage = {
  title: (page) => `Delete ${visible(page.parameters.subject)}`,
  load: (page, fetch) => ({ subject: fetch("subject", { name: page.parameters.subject }) }),
  view: (page) => {
    const { subject } = page.parameters;
    return [
      heading({ up: [name(subject), ["schemas", subject]], title: ["Delete ", name(subject)] }, page),
      part(page, "subject", (known) => deletion(page, known)),
    ];
  },
};

function deletion(page, { subject, versions, may_alter: permitted }) {
  const permanent = page.query.permanent === "true";
  const candidates = versions.filter(({ deleted }) => deleted === permanent);
  const initial = page.query.version ?? "";
  const version = valueOf(page, "version", initial) === "" ? null : Number(valueOf(page, "version", initial));
  const body = { subject, version, permanent };
  const plan = preview(page, "subject/delete", body);
  const remove = () =>
    perform(page, "delete", async () => {
      await post("subject/delete", { ...body, execute: true });
      page.continueTo(
        version === null ? address(["schemas"], { deleted: permanent ? null : "true" }) : address(["schemas", subject]),
      );
    });
  const refused = !session.may_change
    ? "This console is read-only"
    : !permitted
      ? "Your user may not change this subject"
      : plan.value?.referenced_by.length > 0
        ? "Other schemas use it"
        : permanent && valueOf(page, "name") !== subject
          ? "Enter the subject's name first"
          : null;
  return form(
    { class: "narrow" },
    remove,
    select(
      page,
      "version",
      "What to delete",
      [
        ["", "the whole subject"],
        ...candidates.map(({ version }) => [String(version), `only version ${version}`]).reverse(),
      ],
      { initial },
    ),
    showPreview(plan, (plan) => consequences(plan, permanent)),
    permanent && textField(page, "name", "Enter the subject's name to confirm"),
    failureOf(page, "delete"),
    h(
      "div",
      { class: "buttons" },
      submitButton(page, "delete", permanent ? "Delete permanently" : "Delete", { danger: true, refused }),
      h("a", { class: "button", href: address(["schemas", subject]) }, "Cancel"),
    ),
  );
}

const consequences = ({ versions, referenced_by: users }, permanent) => [
  users.length > 0 &&
    notice(
      "warn",
      h("strong", {}, "Other schemas use it: "),
      users.map(({ subject, version }, i) => [i > 0 ? ", " : "", subjectLink(subject, { version }), ` ${version}`]),
      ". Delete them first.",
    ),
  permanent
    ? notice(
        "warn",
        h("strong", {}, `This permanently deletes ${plural(versions.length, "version")}. `),
        "Consumers can then no longer read the messages that were written with them.",
      )
    : notice(
        "",
        `This deletes ${plural(versions.length, "version")}. Consumers can still read messages that were written with them. `,
        "Producers may register the schema again. Afterwards, you can delete it permanently. ",
        "Old versions of Apicurio Registry delete it permanently at once.",
      ),
];
