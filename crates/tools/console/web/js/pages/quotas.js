// Shows and edits client quotas.

import { post } from "../api.js";
import { confirmButton, failureOf, form, perform, select, submitButton, textField, valueOf } from "../form.js";
import { bytes, count } from "../format.js";
import { empty, part } from "../notice.js";
import { session } from "../session.js";
import { listQuery, pager, table } from "../table.js";
import { name, visible } from "../text.js";
import { readSize } from "../units.js";
import { h } from "../view.js";
import { accessHeading } from "./access.js";

export const quotasPage = {
  title: () => "Quotas",
  load: (page, fetch) => ({ quotas: fetch("quotas", listQuery(page)) }),
  view: (page) => [
    accessHeading(page),
    failureOf(page),
    part(page, "quotas", (list) => [quotas(page, list), pager(page, list)]),
    session.may_change && !page.failures.quotas && newQuota(page),
  ],
};

const LIMITS = {
  producer_byte_rate: ["Produce rate", (value) => `${bytes(value)}/s`],
  consumer_byte_rate: ["Fetch rate", (value) => `${bytes(value)}/s`],
  request_percentage: ["Request time", (value) => `${count(value)}% of a thread`],
  controller_mutation_rate: ["Partition changes", (value) => `${count(value)}/s`],
  connection_creation_rate: ["New connections", (value) => `${count(value)}/s`],
};

const PARTS = [
  ["user", "User"],
  ["client_id", "Client id"],
  ["ip", "IP address"],
];

/** The entity of a quota, such as "User alice, Client id (default)". */
const entityOf = (quota) =>
  PARTS.filter(([part]) => quota[part] !== null).map(([part, title], i) => [
    i > 0 ? ", " : "",
    quota[part] === "" ? `${title} (default)` : [`${title} `, name(quota[part])],
  ]);

function quotas(page, list) {
  if (list.total === 0) return empty("No quotas", "Clients are not limited.");
  const remove = (quota) => async () => {
    await post("quotas", {
      ...quota,
      limits: Object.fromEntries(Object.keys(quota.limits).map((limit) => [limit, null])),
    });
    await page.load({ fresh: true });
  };
  const limit = ([key, value]) => {
    const [title, show] = LIMITS[key] ?? [visible(key), count];
    return h("div", { key }, `${title}: ${show(value)}`);
  };
  const columns = [
    { title: "Entity", class: "main", cell: entityOf },
    { title: "Limits", class: "wraps", cell: (quota) => Object.entries(quota.limits).map(limit) },
    session.may_change && {
      title: h("span", { class: "unseen" }, "Delete"),
      class: "pick",
      cell: (quota) =>
        confirmButton(page, `delete ${JSON.stringify(quota)}`, "Delete", {
          question: "Remove these limits?",
          act: remove(quota),
        }),
    },
  ];
  return table({
    label: "Quotas",
    columns,
    rows: list.items,
    key: (quota) => JSON.stringify([quota.user, quota.client_id, quota.ip]),
  });
}

function newQuota(page) {
  const [part, key] = [valueOf(page, "part", "user"), valueOf(page, "limit", "producer_byte_rate")];
  const text = valueOf(page, "value");
  const value = key.endsWith("byte_rate") ? readSize(text) : /^\s*\d+(\.\d+)?\s*$/.test(text) ? Number(text) : null;
  const save = () =>
    perform(page, "add", async () => {
      const nobody = { user: null, client_id: null, ip: null };
      await post("quotas", { ...nobody, [part]: valueOf(page, "name").trim(), limits: { [key]: value } });
      await page.load({ fresh: true });
    });
  return h(
    "section",
    {},
    h("h2", {}, "Set a quota"),
    form(
      { class: "in-line" },
      save,
      select(page, "part", "Entity", PARTS),
      textField(page, "name", "Name", { hint: "Leave empty for the default" }),
      select(
        page,
        "limit",
        "Quota",
        Object.entries(LIMITS).map(([key, [title]]) => [key, title]),
      ),
      textField(page, "value", "Limit", {
        placeholder: "10 MiB",
        hint: "Rates are per second. Bytes can have a unit.",
        wrong: text !== "" && value === null ? "Enter a number, such as 500 or 10 MiB" : null,
      }),
      submitButton(page, "add", "Save", { refused: value === null ? "Enter a limit" : null }),
    ),
  );
}
