// Previews a change with a dry run while the user fills in the form.

import { post } from "./api.js";
import { failureNotice, waiting } from "./notice.js";

const TYPING_PAUSE_MS = 250;

/**
 * Returns the result of a dry run of `body` at `path`: { value }, { error } or { pending: true }. The first call for a
 * body starts the request, and redraws the page when the response arrives.
 */
export function preview(page, path, body) {
  const wanted = JSON.stringify([path, body]);
  const current = page.state.preview;
  if (current?.wanted === wanted) return current;
  current?.stop.abort();
  clearTimeout(current?.timer);
  const next = { wanted, pending: true, stop: new AbortController(), last: current?.value ?? current?.last };
  next.timer = setTimeout(() => request(page, path, body, next), current ? TYPING_PAUSE_MS : 0);
  page.state.preview = next;
  return next;
}

async function request(page, path, body, preview) {
  try {
    preview.value = await post(path, { ...body, execute: false }, preview.stop.signal);
  } catch (error) {
    if (preview.stop.signal.aborted) return;
    preview.error = error;
  }
  preview.pending = false;
  page.redraw();
}

/** Repeats the dry run, for example because the cluster has changed. */
export function refreshPreview(page) {
  if (page.state.preview && !page.state.preview.pending) page.state.preview = { ...page.state.preview, wanted: null };
  page.redraw();
}

/** Shows the preview with `view`. The previous result stays until the next one arrives. */
export function showPreview(preview, view) {
  if (preview.error) return failureNotice(preview.error);
  const value = preview.value ?? preview.last;
  return value === undefined ? waiting("Checking the changes") : view(value);
}
