// Forms. Their values are in page.state.form, and errors are shown next to the control that caused them.

import { failureNotice } from "./notice.js";
import { visible } from "./text.js";
import { h } from "./view.js";

/** The value of the field `name`. */
export const valueOf = (page, name, initial = "") => page.state.form?.[name] ?? initial;

export function setValue(page, name, value) {
  page.state.form = { ...page.state.form, [name]: value };
  page.redraw();
}

const labelled = (label, control, hint, wrong = null) =>
  h(
    "label",
    { class: "field" },
    h("span", { class: "label" }, label),
    control,
    (wrong || hint) && h("small", { class: wrong ? "bad" : null }, wrong || hint),
  );

/** A text field. With `rows`, it has several lines. `wrong` is an error, which replaces the hint. */
export function textField(
  page,
  name,
  label,
  { initial = "", hint = null, wrong = null, rows = null, type = "text", ...attributes } = {},
) {
  const control = h(rows ? "textarea" : "input", {
    name,
    rows,
    type: rows ? null : type,
    spellcheck: "false",
    autocomplete: "off",
    "aria-invalid": wrong ? "true" : null,
    ...attributes,
    value: valueOf(page, name, initial),
    oninput: (event) => setValue(page, name, event.target.value),
  });
  return labelled(label, control, hint, wrong);
}

/** A drop-down list. `options` are [value, text]. */
export function select(page, name, label, options, { initial = options[0]?.[0] ?? "", hint = null } = {}) {
  const control = h(
    "select",
    { name, value: valueOf(page, name, initial), onchange: (event) => setValue(page, name, event.target.value) },
    options.map(([value, text]) => h("option", { value, key: value }, text)),
  );
  return labelled(label, control, hint);
}

/** Radio buttons without a default. `options` are [value, text, fields to show when it is selected]. */
export function choices(page, name, legend, options) {
  const chosen = valueOf(page, name);
  return h(
    "fieldset",
    { class: "choices" },
    h("legend", {}, legend),
    options.map(([value, text, more]) =>
      h(
        "div",
        { class: "choice", key: value },
        h(
          "label",
          {},
          h("input", {
            type: "radio",
            name,
            value,
            checked: chosen === value,
            onchange: () => setValue(page, name, value),
          }),
          text,
        ),
        chosen === value && more,
      ),
    ),
  );
}

export const checkbox = (page, name, label, initial = false) =>
  h(
    "label",
    { class: "check" },
    h("input", {
      type: "checkbox",
      name,
      checked: valueOf(page, name, initial),
      onchange: (event) => setValue(page, name, event.target.checked),
    }),
    label,
  );

/** A form that is submitted with its button or Enter. */
export const form = (attributes, submit, ...children) =>
  h(
    "form",
    {
      ...attributes,
      novalidate: true,
      onsubmit: (event) => {
        event.preventDefault();
        submit();
      },
    },
    ...children,
  );

/** Runs a change, unless another one is running. `name` selects the part of the page that shows its error. */
export async function perform(page, name, change) {
  if (page.state.performing) return;
  page.state.performing = name;
  page.state.failed = null;
  page.redraw();
  try {
    await change();
  } catch (error) {
    if (error.kind === undefined) console.error(error);
    page.state.failed = { name, error };
  }
  page.state.performing = null;
  page.redraw();
}

/** The message of an error that belongs to the field `name`, or null. */
export const fieldError = (error, name) => (error?.field === name ? visible(error.message) : null);

/** The error of the last change, if it failed. With a name, only returns errors of that change. */
export const failureOf = (page, name = null) =>
  page.state.failed && [null, page.state.failed.name].includes(name) && failureNotice(page.state.failed.error);

/** A submit button. `refused` disables it, and is shown beside it. `quiet` is for actions that are not recommended. */
export function submitButton(page, name, label, { refused = null, danger = false, quiet = false } = {}) {
  const running = page.state.performing === name;
  return [
    h(
      "button",
      { class: danger ? "primary danger" : quiet ? null : "primary", disabled: Boolean(refused) || running },
      running ? `${label} …` : label,
    ),
    refused && h("span", { class: "reason" }, refused),
  ];
}

/** A button that asks for confirmation. */
export function confirmButton(page, name, label, { question, act, refused = null, sure = label }) {
  const asking = page.state.asking === name;
  const ask = (value) => () => {
    page.state.asking = value;
    page.redraw();
  };
  if (!asking)
    return h(
      "button",
      { type: "button", class: "quiet-button", disabled: Boolean(refused), title: refused, onclick: ask(name) },
      label,
    );
  const confirmed = () => {
    page.state.asking = null;
    perform(page, name, act);
  };
  return h(
    "span",
    { class: "confirm", role: "group" },
    question,
    h("button", { type: "button", class: "danger", onclick: confirmed, created: (button) => button.focus() }, sure),
    h("button", { type: "button", onclick: ask(null) }, "Cancel"),
  );
}
