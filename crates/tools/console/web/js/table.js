// Tables that are sorted, paginated and searched by the server.

import { count } from "./format.js";
import { h } from "./view.js";

/**
 * Columns are { title, cell(row), sort, number, minor, down }:
 * - `sort`: the API's name for this sort order
 * - `down`: sort in descending order first
 * - `number`: align to the right
 * - `minor`: hide on small screens
 */
export function table({ label, columns, rows, key, page = null, sorted = null, rowClass = null }) {
  const shown = columns.filter(Boolean);
  const cellClass = (column) =>
    [column.number && "number", column.minor && "minor", column.class].filter(Boolean).join(" ") || null;
  return h(
    "div",
    { class: "scroll", tabindex: "-1" },
    h(
      "table",
      { "aria-label": label, class: shown.length <= 4 ? "few" : null },
      h(
        "thead",
        {},
        h(
          "tr",
          {},
          shown.map((column) => headCell(column, cellClass(column), page, sorted)),
        ),
      ),
      h(
        "tbody",
        {},
        rows.map((row) =>
          h(
            "tr",
            { key: key(row), class: rowClass?.(row) },
            shown.map((column) => h("td", { class: cellClass(column) }, column.cell(row))),
          ),
        ),
      ),
    ),
  );
}

function headCell(column, cssClass, page, sorted) {
  if (!column.sort || !page) return h("th", { scope: "col", class: cssClass }, column.title);
  const [by, order] = [page.query.sort ?? sorted?.[0], page.query.order ?? sorted?.[1] ?? "asc"];
  const active = by === column.sort;
  const first = column.down ? "desc" : "asc";
  const next = active ? (order === "asc" ? "desc" : "asc") : first;
  const direction = active ? (order === "asc" ? "ascending" : "descending") : null;
  return h(
    "th",
    { scope: "col", class: cssClass, "aria-sort": direction },
    h("a", { href: page.addressWith({ sort: column.sort, order: next, page: null }) }, column.title),
  );
}

/** The API parameters for a list, from the page's address. */
export function listQuery(page, { sort, order, ...more } = {}) {
  const { search, page: number, sort: by = sort, order: direction = order } = page.query;
  return { search, page: number, sort: by, order: direction, ...more };
}

/** "51–100 of 10,000", with links to other pages. */
export function pager(page, list) {
  const pages = Math.ceil(list.total / list.per_page);
  if (pages <= 1 && list.page === 1) return null;
  const first = (list.page - 1) * list.per_page + 1;
  const last = Math.min(list.page * list.per_page, list.total);
  const link = (number, text, attributes) =>
    h("a", { ...attributes, key: text, href: page.addressWith({ page: number === 1 ? null : number }) }, text);
  const step = (number, rel, text) => link(number, text, { class: "button", rel });
  return h(
    "nav",
    { class: "pager", "aria-label": "Pages of the list" },
    list.page > 1 && step(list.page - 1, "prev", "Previous"),
    h(
      "span",
      { key: "range" },
      last < first ? "Nothing on this page" : `${count(first)}–${count(last)} of ${count(list.total)}`,
    ),
    last < list.total && step(list.page + 1, "next", "Next"),
    pages > 2 &&
      h(
        "span",
        { key: "pages", class: "pages" },
        nearbyPages(list.page, pages).map((number, i, numbers) => [
          i > 0 && number > numbers[i - 1] + 1 && "… ",
          link(number, count(number), { "aria-current": number === list.page ? "page" : null }),
          " ",
        ]),
      ),
  );
}

/** The first, the last and the nearest pages. */
const nearbyPages = (current, last) =>
  [...new Set([1, current - 1, current, current + 1, last])].filter((number) => number >= 1 && number <= last);
