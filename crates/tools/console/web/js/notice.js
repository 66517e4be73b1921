// Notices: errors, empty lists and loading indicators.

import { clock } from "./format.js";
import { visible } from "./text.js";
import { h } from "./view.js";

const HINTS = {
  unreachable: "Check that the cluster is running and that the console can reach it. The page retries automatically.",
  timeout: "Some brokers may be down. See the cluster page. This page retries automatically.",
  forbidden: "Ask an administrator for the required ACLs, or log in as another user.",
  read_only: "To allow changes, start the console with --allow-changes.",
  not_found: "It may have been deleted, or your user has no permission to see it.",
  busy: "Wait a moment, then try again.",
  unsupported: "The cluster does not support this, or it is disabled.",
  service_unavailable: "Check that it is running, and that its address in the console's configuration is right.",
};

const TITLES = {
  login_unavailable: "Logins cannot be checked at the moment",
  token_refused: "The cluster does not accept your login",
  unreachable: "The cluster is unreachable",
  console_unreachable: "The console does not respond",
  timeout: "The cluster did not respond in time",
  forbidden: "Not allowed",
  read_only: "This console is read-only",
  not_found: "Not found",
  unsupported: "Not available on this cluster",
  service_unavailable: "The service is not available",
};

/** An error with its cause and a hint. */
export function failureNotice(error, whatFailed = null) {
  const hint = error.hint ?? HINTS[error.kind];
  return h(
    "div",
    { class: "notice bad", role: "alert" },
    h("strong", {}, whatFailed ?? TITLES[error.kind] ?? "The request failed"),
    h("p", {}, visible(error.message)),
    hint && h("p", { class: "quiet" }, visible(hint)),
  );
}

export const notice = (kind, ...children) => h("div", { class: `notice ${kind}`, role: "status" }, ...children);

/** An empty list, with a suggestion what to do next. */
export const empty = (title, ...next) => h("div", { class: "empty" }, h("strong", {}, title), h("p", {}, ...next));

/** A loading indicator. It appears after a short delay, so that fast responses do not flicker. */
export const waiting = (what = "Loading") => h("p", { class: "waiting", role: "status" }, `${what} …`);

/**
 * Shows a part of the page's data with `view`, or a loading indicator or error. After an error, the old data stays
 * visible with a notice. If several parts have the same error, it is only shown once.
 */
export function part(page, name, view) {
  page.shownParts.add(name);
  const failure = page.failures[name];
  const value = page.data[name];
  if (!failure) return value === undefined ? waiting() : [reportsAge(page, name) && slow(value.as_of), view(value)];
  const reports = reportingPart(page, failure) === name;
  if (value === undefined) return reports && failureNotice(failure);
  return [reports && outdated(failure, value.as_of), view(value)];
}

/** The part that shows an error. Parts with old data come first, because their notice says that the data is old. */
function reportingPart(page, failure) {
  const failed = [...page.shownParts].filter((name) => page.failures[name]?.message === failure.message);
  return failed.find((name) => page.data[name] !== undefined) ?? failed[0];
}

/** The first part with old data reports it, unless an error explains it already. */
const reportsAge = (page, name) =>
  [...page.shownParts].find((shown) => page.old.has(shown) || shown in page.failures) === name;

const slow = (asOf) =>
  notice("warn", h("strong", {}, "The cluster responds slowly."), ` The data below is from ${clock(asOf)}.`);

const OUTDATED = {
  unreachable: "The cluster is unreachable.",
  console_unreachable: "The console is unreachable.",
  timeout: "The cluster does not respond.",
};

/** A notice above old data. */
const outdated = (failure, asOf) =>
  notice(
    "warn",
    h("strong", {}, OUTDATED[failure.kind] ?? visible(failure.message)),
    asOf ? ` The data below is from ${clock(asOf)}.` : " The data below may be outdated.",
    failure.kind in OUTDATED && h("p", { class: "quiet" }, visible(failure.message)),
  );
