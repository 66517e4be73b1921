// Controls that keep their state in the URL, so that users can share search results.

import { h } from "./view.js";

const TYPING_PAUSE_MS = 200;

/** Changes the query in the URL without a new history entry, so that the back button skips intermediate searches. */
export const refine = (page, query) => location.replace(page.addressWith({ page: null, message: null, ...query }));

/**
 * A text field that applies when the user stops typing, or at once with Enter. `toQuery` converts its text for the URL.
 */
export function queryField(
  page,
  name,
  label,
  { shown = page.query[name] ?? "", toQuery = (text) => text, pause = TYPING_PAUSE_MS, ...attributes } = {},
) {
  const typed = (page.state.typed ??= {});
  const apply = () => {
    clearTimeout(page.state.typing);
    if (!(name in typed) || !page.isShown()) return;
    refine(page, { [name]: toQuery(typed[name]) });
    delete typed[name];
  };
  const type = (event) => {
    typed[name] = event.target.value;
    clearTimeout(page.state.typing);
    page.state.typing = setTimeout(apply, pause);
  };
  return h("input", {
    "aria-label": label,
    spellcheck: "false",
    autocomplete: "off",
    ...attributes,
    value: typed[name] ?? shown,
    oninput: type,
    onchange: apply,
  });
}

/** Attributes of the search field that the "/" key selects. */
export const searchable = (label) => ({
  type: "search",
  class: "search",
  "data-search": true,
  placeholder: matchMedia("(hover: hover)").matches ? `${label}  /` : label,
});

export const searchField = (page, label) => queryField(page, "search", label, searchable(label));

export const switchField = (page, name, label) =>
  h(
    "label",
    { class: "check" },
    h("input", {
      type: "checkbox",
      checked: page.query[name] === "true",
      onchange: (event) => refine(page, { [name]: event.target.checked ? "true" : null }),
    }),
    label,
  );

/** A drop-down list. `options` are [value, text]. `choose` is called with the selected value. */
export const selectField = (label, value, options, choose) =>
  h(
    "select",
    { "aria-label": label, value, onchange: (event) => choose(event.target.value) },
    options.map(([value, text]) => h("option", { value, key: value }, text)),
  );
