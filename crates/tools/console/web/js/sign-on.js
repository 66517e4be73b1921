// Single sign-on: the user logs in on a page of the identity provider, and then returns to the same page of the console.

import { post } from "./api.js";
import { currentPlace, openPlace } from "./clusters.js";

const KEY = "strom.place";

/** Opens the login page of the identity provider. Afterwards, the user returns to `place`. */
export async function signOn(place) {
  const { url } = await post("single-sign-on");
  sessionStorage.setItem(KEY, JSON.stringify(place ?? currentPlace()));
  location.assign(url);
}

/** The parameters with which the identity provider has returned the user to this page, or null. */
export function returnedParameters() {
  const parameters = new URLSearchParams(location.search);
  return parameters.has("state") ? Object.fromEntries(parameters) : null;
}

/** Where the user was before the login. */
export function placeBefore() {
  try {
    return JSON.parse(sessionStorage.getItem(KEY)) ?? {};
  } catch {
    return {};
  }
}

/** Completes the login, and returns to the page where it began. */
export async function completeSignOn(parameters) {
  await post("login", parameters);
  openPlace(placeBefore());
}
