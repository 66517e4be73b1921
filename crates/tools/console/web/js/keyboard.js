// Keyboard shortcuts, and a dialog that lists them.

import { address } from "./route.js";
import { h } from "./view.js";

const PLACES = { c: [], t: ["topics"], g: ["groups"], m: ["moves"], a: ["access"], s: ["schemas"], k: ["connect"] };
const SECOND_KEY_MS = 1500;

export const KEYS = [
  ["/", "search"],
  ["j  k", "next and previous row of a list"],
  ["Enter", "open"],
  ["n  p", "next and previous page of a list"],
  ["Esc", "leave a field, close, or go up"],
  ["g c", "cluster"],
  ["g t", "topics"],
  ["g g", "groups"],
  ["g m", "moves"],
  ["g a", "access"],
  ["g s", "schemas"],
  ["g k", "Kafka Connect"],
  ["?", "show these shortcuts"],
];

let goUntil = 0;

export function listenToKeys({ help }) {
  document.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || event.defaultPrevented) return;
    const typing = event.target.matches("input:not([type=checkbox], [type=radio]), textarea, select");
    if (event.key === "Escape") return escape(event, typing);
    if (typing || document.querySelector("dialog[open]")) return;
    if (press(event.key, help)) event.preventDefault();
  });
}

/** Returns whether the key is a shortcut. */
function press(key, help) {
  if (Date.now() < goUntil) {
    goUntil = 0;
    if (key in PLACES) location.hash = address(PLACES[key]);
    return key in PLACES;
  }
  const actions = {
    "/": () => find("[data-search]")?.focus(),
    j: () => step(1),
    k: () => step(-1),
    n: () => find("a[rel=next]")?.click(),
    p: () => find("a[rel=prev]")?.click(),
    g: () => (goUntil = Date.now() + SECOND_KEY_MS),
    "?": help,
  };
  if (!Object.hasOwn(actions, key)) return false;
  actions[key]();
  return true;
}

const find = (selector) => document.querySelector(`main ${selector}`);

/** Moves the focus to the next or previous row. Starts at the selected one if no row has the focus. */
export function step(distance) {
  const rows = [...document.querySelectorAll("main .row")];
  const here = document.activeElement?.closest("main :is(tr, li)") ?? find(".row[aria-current]")?.closest("tr, li");
  const current = rows.findIndex((row) => row.closest("tr, li") === here);
  const next = rows[current === -1 ? (distance > 0 ? 0 : rows.length - 1) : current + distance];
  next?.focus();
  next?.scrollIntoView({ block: "nearest" });
}

function escape(event, typing) {
  if (document.querySelector("dialog[open]")) return;
  if (typing) return event.target.blur();
  const open = find(".row[aria-expanded=true]");
  if (open) return open.click();
  find("[data-up]")?.click();
}

/** The dialog with the list of shortcuts. */
export const keyHelp = (close) =>
  h(
    "dialog",
    { class: "keys", "aria-label": "Keyboard shortcuts", onclose: close, created: (dialog) => dialog.showModal() },
    h("h2", {}, "Keyboard shortcuts"),
    h(
      "dl",
      {},
      KEYS.map(([keys, meaning]) =>
        h(
          "div",
          {},
          h(
            "dt",
            {},
            keys.split(/ +/).map((key) => h("kbd", {}, key)),
          ),
          h("dd", {}, meaning),
        ),
      ),
    ),
    h("form", { method: "dialog" }, h("button", { class: "primary" }, "Close")),
  );
