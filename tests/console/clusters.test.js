// Tests a console with several clusters, and single sign-on, with a mock server.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { assertNoErrors, launch, open, waitForText } from "./browser.js";

let page;
before(async () => (page = await launch()));
after(() => page.context().browser().close());

const heading = (name) => page.getByRole("heading", { name }).waitFor();

test("the first page lists all clusters, and the head switches between them", async (t) => {
  const server = await open(t, page, "clusters");
  await heading("1 cluster needs attention");
  await waitForText(page, "Broker 2 is down");
  server.reach(false, "eu.archive");
  await waitForText(page, /^No response since \d\d:\d\d:\d\d$/);
  await page.getByRole("link", { name: "test" }).click();
  await heading("The cluster needs attention");
  assert.match(page.url(), /\/clusters\/test\/#\/$/);
  assert.match(await page.title(), /test · Strom$/);
  await page.getByRole("link", { name: "Topics" }).click();
  await heading("Topics");
  await page.getByLabel("Cluster", { exact: true }).selectOption("default");
  await page.waitForURL(/\/clusters\/default\/#\/topics$/);
  await waitForText(page, "orders");
  await page.getByLabel("Cluster", { exact: true }).selectOption("eu.archive");
  await waitForText(page, "The cluster is unreachable");
  server.reach(true, "eu.archive");
  await waitForText(page, "orders");
  await page.getByRole("link", { name: "Strom" }).click();
  await heading("1 cluster needs attention");
  assertNoErrors();
});

test("addresses without a cluster lead to the first one", async (t) => {
  await open(t, page, "clusters", "topics/orders?search=A-10");
  await page.waitForURL(/\/clusters\/default\/#\/topics\/orders\?search=A-10$/);
  await page.locator(".line").first().waitFor();
  assertNoErrors();
});

test("single sign-on returns to the same page", async (t) => {
  const server = await open(t, page, "sign-on", "groups/billing");
  const logIn = () => page.getByRole("button", { name: "Log in with login.example" }).click();
  server.provide("down");
  await logIn();
  await waitForText(page, "connection refused");
  server.provide("refusing");
  await logIn();
  await waitForText(page, "login.example refused the login: access_denied");
  assert.doesNotMatch(page.url(), /state=/);
  server.provide("up");
  await logIn();
  await waitForText(page, "records behind");
  assert.match(page.url(), /\/#\/groups\/billing$/);
  server.expire();
  await waitForText(page, "Your session has expired.");
  await logIn();
  await waitForText(page, "records behind");
  await page.getByRole("button", { name: "Log out" }).click();
  const link = page.getByRole("link", { name: "Log out of login.example as well" });
  assert.match(await link.getAttribute("href"), /\/provider$/);
  assertNoErrors();
});
