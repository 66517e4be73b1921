// The fields that a filter compares, and their values in a message. Pure functions.

import { parseWithoutRounding } from "./json.js";

const TOKEN = /"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[=<>!]+|[^\s=<>!&|"'()]+/gs;
const OPERATOR = /^([=<>]|!=|contains$)/i;

/** The fields as { title, source, path }. The whole key and value are left out. The server checks the syntax. */
export function filteredFields(filter) {
  const tokens = filter.match(TOKEN) ?? [];
  const names = tokens.filter((_, i) => OPERATOR.test(tokens[i + 1] ?? ""));
  return [...new Set(names)].map(fieldOf).filter(({ path }) => path.length > 0);
}

function fieldOf(title) {
  if (/^["']/.test(title)) return { title, source: "value", path: [title.slice(1, -1).replace(/\\(.)/gs, "$1")] };
  const [first, ...rest] = title.split(".");
  if (first === "header") return { title, source: first, path: [rest.join(".")] };
  if (first === "key" || first === "value") return { title, source: first, path: rest };
  return { title, source: "value", path: [first, ...rest] };
}

/** The text of a field. Lists can have several values. It is "…" if the message was truncated. */
export function fieldText({ source, path }, message) {
  if (source === "header")
    return message.headers.flatMap(({ name, value }) => (name === path[0] && value ? value.text : [])).join(", ");
  try {
    const inside = (values, name) => values.flatMap((value) => (hasField(value, name) ? [value[name]] : []));
    const flat = (values) => values.flat(Infinity);
    const found = path.reduce((values, name) => inside(flat(values), name), [parseWithoutRounding(message[source].text)]);
    return flat(found)
      .map((value) => (value !== null && typeof value === "object" ? "{…}" : String(value)))
      .join(", ");
  } catch {
    return message[source]?.cut ? "…" : "";
  }
}

const hasField = (value, name) => value !== null && typeof value === "object" && Object.hasOwn(value, name);
