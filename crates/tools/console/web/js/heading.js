// The heading of a page: a link to the parent page, the title, actions and tabs.

import { address } from "./route.js";
import { session } from "./session.js";
import { h } from "./view.js";

/** The text below the title while it is loading. It keeps the place, so that the page does not move. */
export const NOT_LOADED = "\u00a0";

/** `up` is [text, path] of the parent page, `tabs` are [text, path], and `actions` are links or buttons. */
export function heading({ up = null, title, about = null, actions = [], tabs = [] }, page) {
  const here = address(page.path);
  return h(
    "header",
    { class: "heading" },
    up && h("a", { class: "up", href: address(up[1]), "data-up": true }, up[0]),
    h("div", { class: "title" }, h("h1", { tabindex: "-1" }, title), h("div", { class: "actions" }, actions)),
    about && h("p", { class: "about" }, about),
    tabs.length > 0 &&
      h(
        "nav",
        { class: "tabs", "aria-label": "Tabs" },
        tabs.map(([text, path]) =>
          h("a", { href: address(path), "aria-current": address(path) === here ? "page" : null }, text),
        ),
      ),
  );
}

/** A link to a page with changes. Hidden on a read-only console, and disabled if the user has no permission. */
export function actionLink(text, path, { query = {}, permitted = true, primary = false } = {}) {
  if (!session.may_change) return null;
  if (!permitted) return h("span", { class: "button disabled", title: "Your user has no permission for this" }, text);
  return h("a", { class: primary ? "button primary" : "button", href: address(path, query) }, text);
}

/** Actions that are rarely needed, behind one button. */
export function actionMenu(title, links) {
  if (!session.may_change) return null;
  const close = (event) => {
    const menu = event.currentTarget;
    if (!menu.open || event.key !== "Escape") return;
    event.preventDefault();
    menu.open = false;
    menu.firstChild.focus();
  };
  const button = h("summary", { class: "button" }, title);
  return h("details", { class: "menu", onkeydown: close }, button, h("div", {}, links));
}

/** A figure with its name, for a list with the class "facts". */
export const fact = (term, value, bad = false) =>
  h("div", { class: bad ? "bad" : null }, h("dt", {}, term), h("dd", {}, value));
