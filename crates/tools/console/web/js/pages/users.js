// Shows and edits users with SCRAM passwords.

import { post } from "../api.js";
import { searchField } from "../filter.js";
import { confirmButton, failureOf, form, perform, submitButton, textField, valueOf } from "../form.js";
import { empty, notice, part } from "../notice.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";
import { accessHeading } from "./access.js";

export const usersPage = {
  title: () => "Users",
  load: (page, fetch) => ({ users: fetch("users", listQuery(page)) }),
  view: (page) => [
    accessHeading(page),
    h("div", { class: "bar-above" }, searchField(page, "Find a user")),
    failureOf(page),
    part(page, "users", (list) => [users(page, list), pager(page, list)]),
    session.may_change && newUser(page),
  ],
};

function users(page, list) {
  if (list.total === 0)
    return empty(
      page.query.search ? "No users found" : "No users yet",
      page.query.search
        ? "Try another part of the name."
        : "This list does not include users from configuration files or certificates.",
    );
  const remove = (user) => async () => {
    await post("users/delete", { user });
    await page.load({ fresh: true });
  };
  const columns = [
    {
      title: "User",
      class: "main",
      cell: ({ user }) =>
        h(
          "a",
          {
            class: "row",
            href: address(["access", "rights"], { search: `User:${user}` }),
            title: "ACLs of this user",
          },
          name(user),
        ),
    },
    { title: "Mechanisms", minor: true, cell: (user) => h("span", { class: "quiet" }, user.mechanisms.join(", ")) },
    session.may_change && {
      title: h("span", { class: "unseen" }, "Delete"),
      class: "pick",
      cell: ({ user }) =>
        confirmButton(page, `delete ${user}`, "Delete", {
          question: "Clients can then no longer log in as this user.",
          act: remove(user),
        }),
    },
  ];
  return table({ label: "Users", columns, rows: list.items, key: (user) => user.user });
}

function newUser(page) {
  const [user, password] = [valueOf(page, "user").trim(), valueOf(page, "password")];
  const save = () =>
    perform(page, "add", async () => {
      await post("users", { user, password });
      page.state.form = {};
      page.state.saved = user;
      await page.load({ fresh: true });
    });
  return h(
    "section",
    {},
    h("h2", {}, "Add a user, or change a password"),
    form(
      { class: "in-line" },
      save,
      textField(page, "user", "Name", { autocomplete: "off" }),
      textField(page, "password", "Password", { type: "password", autocomplete: "new-password" }),
      submitButton(page, "add", "Save", { refused: user && password ? null : "Enter a name and a password" }),
    ),
    page.state.saved &&
      notice(
        "good",
        `${visible(page.state.saved)} can now log in on listeners with SASL. `,
        h("a", { href: address(["access", "rights"]) }, "Add ACLs for this user"),
      ),
  );
}
