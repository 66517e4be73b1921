// The navigation between the sections of the console. Phones show it at the bottom, with a button for the sections that
// do not fit.

import { hasMirrors } from "./mirror-state.js";
import { address } from "./route.js";
import { session } from "./session.js";
import { h } from "./view.js";

/** Number of entries that fit on a phone, without the button. */
const PHONE_ENTRIES = 4;

const knows = (service) => () => session.services.includes(service);

/** `pages` are the first path segments of other pages that belong to a section. */
const SECTIONS = [
  { title: "Cluster", path: [], pages: ["brokers"] },
  { title: "Topics", path: ["topics"], pages: ["new-topic", "restore"] },
  { title: "Groups", path: ["groups"] },
  { title: "Clients", path: ["clients"], pages: ["transactions"] },
  { title: "Schemas", path: ["schemas"], pages: ["new-schema"], isShown: knows("schemas") },
  { title: "Connect", path: ["connect"], pages: ["new-connector"], isShown: knows("connect") },
  { title: "Moves", path: ["moves"] },
  { title: "Access", path: ["access"] },
  { title: "Mirrors", path: ["mirrors"], isShown: hasMirrors },
];

/** The section of the page whose path begins with `segment`. */
export const sectionOf = (segment) =>
  SECTIONS.find(({ path, pages }) => path[0] === segment || pages?.includes(segment));

let isOpen = false;

/** `here` is the first path segment of the current page. */
export function navigation(here, redraw) {
  const current = sectionOf(here);
  const shown = SECTIONS.filter(({ isShown }) => isShown?.() ?? true);
  const more = shown.slice(PHONE_ENTRIES);
  const setOpen = (open) => {
    isOpen = open;
    redraw();
  };
  const link = (section) =>
    h(
      "a",
      { href: address(section.path), "aria-current": section === current && "true", onclick: () => setOpen(false) },
      section.title,
    );
  const closeOnEscape = (event) => {
    if (!isOpen || event.key !== "Escape") return;
    event.preventDefault();
    event.currentTarget.querySelector("button").focus();
    setOpen(false);
  };
  return h(
    "nav",
    { class: "sections", "aria-label": "Console", onkeydown: closeOnEscape },
    shown.slice(0, PHONE_ENTRIES).map(link),
    h(
      "button",
      {
        type: "button",
        class: more.includes(current) ? "current" : null,
        "aria-expanded": String(isOpen),
        onclick: () => setOpen(!isOpen),
      },
      "More",
    ),
    h("div", { class: "more" }, more.map(link)),
  );
}
