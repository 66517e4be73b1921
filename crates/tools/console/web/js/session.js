// The current user and session. Pages hide or disable actions that the server would refuse.

import { get, post } from "./api.js";

/** The response of GET api/session. */
export const session = {
  login: "none",
  single_sign_on: null,
  user: null,
  may_change: false,
  bootstrap: "",
  cluster: "",
  clusters: [],
  version: "",
  services: [],
};

export async function loadSession() {
  Object.assign(session, await get("session"));
}

export async function logIn(user, password) {
  Object.assign(session, await post("login", { user, password }));
}

/** Returns the page on which the user can log out of the identity provider as well, or null. */
export async function logOut() {
  const page = await post("logout");
  session.user = null;
  return page?.url ?? null;
}

export const needsLogin = () => session.login === "required" && session.user === null;

/** Marks the session as expired, so that the user has to log in again. */
export function forgetUser() {
  Object.assign(session, { login: "required", user: null });
}

/** Whether the user has `right` on a resource. Returns true if the cluster did not return the rights. */
export const allowed = (rights, right) => rights === null || rights === undefined || rights.includes(right);
