// Formats JSON without parsing it. Numbers keep all their digits, duplicate names stay, and truncated JSON works too.

import { visible } from "./text.js";
import { h } from "./view.js";

const TOKEN = /"[^"\\]*(?:\\.?[^"\\]*)*(?:"|$)|[{}[\],:]|[^\s{}[\],:"]+/gs;
const INDENT_MAX = 40;
const HIGHLIGHT_MAX = 50_000;

/** Adds line breaks and indentation. Returns tokens as [kind, text], where kind is "name", "value" or "mark". */
export function formatJson(text) {
  const tokens = text.match(TOKEN) ?? [];
  const pieces = [];
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  tokens.forEach((token, i) => {
    const [before, after] = [tokens[i - 1], tokens[i + 1]];
    if (token === "{" || token === "[") {
      depth += 1;
      const isEmpty = after === "}" || after === "]";
      pieces.push(["mark", isEmpty ? token : token + line()]);
    } else if (token === "}" || token === "]") {
      depth = Math.max(depth - 1, 0);
      pieces.push(["mark", before === "{" || before === "[" ? token : line() + token]);
    } else if (token === ",") pieces.push(["mark", token + line()]);
    else if (token === ":") pieces.push(["mark", ": "]);
    else pieces.push([after === ":" ? "name" : "value", token]);
  });
  return pieces;
}

/** Like JSON.parse, which rounds long numbers. Instead, each number becomes the text `convert(digits)`. */
export function parseWithoutRounding(text, convert = (digits) => digits) {
  // The quotes would hide some mistakes.
  JSON.parse(text);
  return JSON.parse(text.replace(TOKEN, (token) => (/^-?\d/.test(token) ? JSON.stringify(convert(token)) : token)));
}

/** Formatted JSON with syntax highlighting, unless it is too long. */
export function highlightedJson(text) {
  const pieces = formatJson(text);
  if (text.length > HIGHLIGHT_MAX) return visible(pieces.map(([, piece]) => piece).join(""));
  return pieces.map(([kind, piece]) => {
    const shown = visible(piece);
    return kind === "name" ? h("span", { class: "json-name" }, shown) : shown;
  });
}
