// Copies text to the clipboard.

import { h } from "./view.js";

/** Browsers only allow access to the clipboard over HTTPS and on localhost. Otherwise, there is no button. */
export function copyButton(page, id, text) {
  if (!navigator.clipboard) return null;
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    page.state.copied = id;
    page.redraw();
  };
  return h("button", { type: "button", onclick: copy }, page.state.copied === id ? "Copied" : "Copy");
}
