// Sends requests to the console's server. Errors are thrown as ApiError, with a message and possibly a hint.

import { queryString } from "./route.js";

export class ApiError extends Error {
  constructor({ error, message, hint = null, kafka = null, field = null, position = null }) {
    super(message);
    this.kind = error;
    this.hint = hint;
    this.kafka = kafka;
    /** The form field with the mistake, and the character where it begins. */
    this.field = field;
    this.position = position;
  }
}

/** Called when the server requires a login, for example because the session has expired. */
let loginRequired = () => {};
export const onLoginRequired = (callback) => (loginRequired = callback);

let clockDifference = 0;
/** The time of the server, to the second. The clock of this device may be wrong. */
export const serverTime = () => Date.now() + clockDifference;

/** Builds a path and escapes the names in it: path`topics/${name}/messages`. */
export const path = (texts, ...names) => String.raw({ raw: texts }, ...names.map(segment));

/**
 * Browsers resolve "." and ".." even if they are escaped. With a space added, the server reports that they do not
 * exist.
 */
const segment = (name) => (/^\.\.?$/.test(name) ? `${name}%20` : encodeURIComponent(name));

/** Returns the response of `api/…`. */
export const get = (path, query = {}, signal = undefined) => request(`api/${path}${queryString(query)}`, { signal });

/** Sends a change. `execute: false` requests a dry run. */
export const post = (path, body = {}, signal = undefined) =>
  request(`api/${path}`, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(body),
    signal,
  });

/** Returns the response of `api/…` of another cluster. A missing login there does not affect this page. */
export const getFrom = (address, path, signal) => request(`${address}api/${path}`, { signal }, () => {});

async function request(url, options, onMissingLogin = loginRequired) {
  let response;
  try {
    response = await fetch(url, { credentials: "same-origin", ...options });
  } catch (error) {
    if (options.signal?.aborted) throw error;
    throw new ApiError({
      error: "console_unreachable",
      message: "The console's server does not respond.",
      hint: "Check that `strom console` is running and this device is online. The page retries automatically.",
    });
  }
  clockDifference = Date.parse(response.headers.get("Date")) - Date.now() || 0;
  if (response.status === 204) return null;
  const body = await response.json().catch(() => null);
  if (response.ok && body !== null) return body;
  const failure = new ApiError(body?.error ? body : unexpected(response));
  if (failure.kind === "login_required") onMissingLogin();
  throw failure;
}

const unexpected = (response) => ({
  error: "unexpected",
  message: `The response is not JSON (HTTP ${response.status}).`,
  hint: "A proxy between this page and the console may have sent it.",
});
