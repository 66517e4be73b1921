// Makes user-provided text (names, keys, values, headers) safe to show. Invisible characters, and those that change the
// text direction, are replaced by their code points.

import { h } from "./view.js";

// Control characters except tab and line feed, direction marks, zero-width characters, and unusual line separators.
const INVISIBLE =
  /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u00ad\u061c\u180e\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb]/g;

const codePoint = (character) => `‹U+${character.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}›`;

/** Replaces invisible characters by their code points, such as ‹U+001B›. Tabs and line feeds stay. */
export const visible = (text) => String(text).replace(INVISIBLE, codePoint);

/** A name on one line, isolated from the text direction around it. */
export function name(text) {
  const shown = visible(text).replace(/[\n\t]/g, codePoint);
  return h("bdi", { class: "name" }, shown === "" ? h("span", { class: "quiet" }, "(empty)") : shown);
}

/** Formats rows as CSV. Cells that look like formulas are escaped, so that spreadsheets treat them as text. */
export function csv(rows) {
  const cell = (value) => {
    if (typeof value === "number") return String(value);
    const text = visible(value ?? "");
    const harmless = /^\s*[=+\-@\t\r|%]/.test(text) ? `'${text}` : text;
    return `"${harmless.replaceAll('"', '""')}"`;
  };
  return rows.map((row) => row.map(cell).join(",")).join("\r\n") + "\r\n";
}

/** JSON with escaped invisible characters, so that it is safe to show in a terminal or editor. */
export function json(value, indent = 2) {
  const escape = (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return JSON.stringify(value, null, indent).replace(INVISIBLE, escape);
}
