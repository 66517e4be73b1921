// Shows and edits the ACLs of the cluster.

import { post } from "../api.js";
import { searchField } from "../filter.js";
import { confirmButton, failureOf, form, perform, select, submitButton, textField, valueOf } from "../form.js";
import { empty, part } from "../notice.js";
import { session } from "../session.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";
import { accessHeading } from "./access.js";

export const rightsPage = {
  title: () => "ACLs",
  load: (page, fetch) => ({ rules: fetch("acls", listQuery(page)) }),
  view: (page) => [
    accessHeading(page),
    !page.failures.rules && h("div", { class: "bar-above" }, searchField(page, "Find a user or a resource")),
    failureOf(page),
    page.failures.rules?.kind === "unsupported"
      ? withoutAuthorizer()
      : part(page, "rules", (list) => [rules(page, list), pager(page, list)]),
    session.may_change && !page.failures.rules && newRule(page),
  ],
};

const withoutAuthorizer = () =>
  empty(
    "This cluster does not use ACLs",
    "Everyone who can connect may do everything. To restrict this, set ",
    h("code", {}, "authorizer.class.name"),
    " and ",
    h("code", {}, "super.users"),
    " in the configuration of all nodes.",
  );

const word = (text) => visible(text).replaceAll("_", " ").toLowerCase();

function rules(page, list) {
  if (list.total === 0)
    return empty(
      page.query.search ? "No ACLs found" : "No ACLs",
      page.query.search ? "Try another part of the name." : "Only super users have access to resources without ACLs.",
    );
  const remove = (rule) => async () => {
    await post("acls/delete", rule);
    await page.load({ fresh: true });
  };
  const columns = [
    { title: "Principal", class: "wraps", cell: (rule) => name(rule.principal) },
    {
      title: "Operation",
      class: "wraps",
      cell: (rule) =>
        word(rule.permission) === "deny"
          ? h("span", { class: "bad" }, `deny ${word(rule.operation)}`)
          : word(rule.operation),
    },
    {
      title: "Resource",
      class: "wraps",
      cell: (rule) => [
        `${word(rule.resource_type)} `,
        name(rule.resource_name),
        word(rule.pattern_type) === "prefixed" ? "…" : "",
      ],
    },
    {
      title: "Host",
      minor: true,
      cell: (rule) => (rule.host === "*" ? h("span", { class: "quiet" }, "any") : name(rule.host)),
    },
    session.may_change && {
      title: h("span", { class: "unseen" }, "Delete"),
      class: "pick",
      cell: (rule) =>
        confirmButton(page, `delete ${JSON.stringify(rule)}`, "Delete", {
          question: "Delete this ACL?",
          act: remove(rule),
        }),
    },
  ];
  return table({ label: "ACLs", columns, rows: list.items, key: JSON.stringify });
}

const OPERATIONS = [
  "READ",
  "WRITE",
  "CREATE",
  "DELETE",
  "ALTER",
  "DESCRIBE",
  "CLUSTER_ACTION",
  "DESCRIBE_CONFIGS",
  "ALTER_CONFIGS",
  "IDEMPOTENT_WRITE",
  "ALL",
];
const RESOURCES = ["TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"];
const options = (words) => words.map((option) => [option, word(option)]);

function newRule(page) {
  const type = valueOf(page, "resource_type", "TOPIC");
  const who = valueOf(page, "principal").trim();
  const rule = {
    principal: who.includes(":") ? who : `User:${who}`,
    permission: valueOf(page, "permission", "ALLOW"),
    operation: valueOf(page, "operation", "READ"),
    resource_type: type,
    resource_name: type === "CLUSTER" ? "kafka-cluster" : valueOf(page, "resource_name"),
    pattern_type: valueOf(page, "pattern_type", "LITERAL"),
    host: "*",
  };
  const add = () =>
    perform(page, "add", async () => {
      await post("acls", rule);
      await page.load({ fresh: true });
    });
  return h(
    "section",
    {},
    h("h2", {}, "Add an ACL"),
    form(
      { class: "in-line" },
      add,
      textField(page, "principal", "Principal", { placeholder: "alice" }),
      select(page, "permission", "Permission", [
        ["ALLOW", "allow"],
        ["DENY", "deny"],
      ]),
      select(page, "operation", "Operation", options(OPERATIONS)),
      select(page, "resource_type", "Resource type", options(RESOURCES)),
      type !== "CLUSTER" && [
        select(page, "pattern_type", "Pattern", [
          ["LITERAL", "literal"],
          ["PREFIXED", "prefixed"],
        ]),
        textField(page, "resource_name", "Resource name", { placeholder: "orders", hint: "* for all" }),
      ],
      submitButton(page, "add", "Add", {
        refused: who && rule.resource_name ? null : `Enter a ${who ? "resource" : "principal"}`,
      }),
    ),
  );
}
