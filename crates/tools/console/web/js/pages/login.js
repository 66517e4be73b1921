// The login page. Users log in with their Kafka user, or at the identity provider.

import { failureOf, form, perform, submitButton, textField, valueOf } from "../form.js";
import { failureNotice, notice } from "../notice.js";
import { logIn, session } from "../session.js";
import { signOn } from "../sign-on.js";
import { visible } from "../text.js";
import { h } from "../view.js";

/**
 * - `notices` are shown above the form.
 * - `place` is where single sign-on leads to, instead of the current page.
 * - `entered` is called after a login with a password.
 */
export const loginPage = ({ notices = [], place = null, entered }) => ({
  title: () => "Log in",
  view: (page) =>
    h(
      "div",
      { class: "login" },
      h("h1", { tabindex: "-1" }, "Log in"),
      notices,
      session.single_sign_on ? signOnForm(page, place) : passwordForm(page, entered),
      h(
        "p",
        { class: "quiet" },
        session.single_sign_on ? "You have the rights of your user in" : "Log in with a user of",
        ` the Kafka cluster${session.bootstrap ? ` at ${visible(session.bootstrap)}` : ""}.`,
      ),
    ),
});

function passwordForm(page, entered) {
  const enter = () =>
    perform(page, "login", async () => {
      await logIn(valueOf(page, "user"), valueOf(page, "password"));
      entered();
    });
  return form(
    {},
    enter,
    // Only the browser knows whether a proxy adds TLS, or whether its connection stays on its machine.
    !window.isSecureContext &&
      notice(
        "warn",
        "This connection is not encrypted, so others in the network can read your password. ",
        "Start the console with --tls-certificate and --tls-key, or use a proxy with TLS.",
      ),
    textField(page, "user", "Name", {
      autocomplete: "username",
      autocapitalize: "none",
      created: (field) => field.focus(),
    }),
    textField(page, "password", "Password", { type: "password", autocomplete: "current-password" }),
    failureOf(page, "login"),
    submitButton(page, "login", "Log in"),
  );
}

/** A button that opens the login page of the identity provider. */
export const signOnForm = (page, place = null) =>
  form(
    {},
    () => perform(page, "sign-on", () => signOn(place)),
    failureOf(page, "sign-on"),
    submitButton(page, "sign-on", `Log in with ${visible(session.single_sign_on)}`),
  );

export const expiredNotice = () => notice("warn", "Your session has expired. Log in again to continue.");

/** After a logout, the user may still be logged in at the identity provider, whose page is at `url`. */
export const loggedOutNotice = (url) =>
  url !== null &&
  notice(
    "",
    "You are logged out of the console. ",
    h("a", { href: url }, `Log out of ${visible(session.single_sign_on)} as well`),
  );

export const failedLoginNotice = (error) => failureNotice(error, "The login failed");
