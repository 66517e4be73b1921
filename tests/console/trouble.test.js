// Tests the console with broken clusters and malicious names.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { go, launch, open, waitForText, waitUntil, assertNoErrors } from "./browser.js";
import { PATHS } from "./mock/paths.js";
import { HOSTILE } from "./mock/cluster.js";

let page;
before(async () => (page = await launch()));
after(() => page.context().browser().close());

test("names, keys, values and headers are always shown as text", async (t) => {
  await open(t, page, "hostile", "topics");
  const pages = [
    "topics",
    "groups",
    "access",
    "access/rights",
    "schemas",
    "connect",
    "brokers/1",
    ...HOSTILE.slice(0, 5).flatMap((name) => [
      `groups/${encodeURIComponent(name)}`,
      `groups/${encodeURIComponent(name)}/reset`,
      `topics/${encodeURIComponent(name)}`,
      `schemas/${encodeURIComponent(`${name}-value`)}`,
      `connect/main/${encodeURIComponent(name)}`,
    ]),
  ];
  for (const path of pages) {
    await go(page, path);
    await page.locator("main :is(table, .line, form)").first().waitFor();
    assert.match(await page.title(), / · Strom$/);
    assert.equal(await page.locator("main :is(img, script, iframe, style)").count(), 0, path);
    assert.doesNotMatch(await page.locator("main").innerText(), /[\u0000-\u0008\u001b\u202e]/, path);
  }
  await go(page, `topics/${encodeURIComponent(HOSTILE[0])}`);
  await page.locator(".detail .headers").waitFor();
  assertNoErrors();
});

test("a group that cannot write its dead letters shows the reason", async (t) => {
  const server = await open(t, page, "mirrors", "groups");
  const failure = "Records wait for the dead-letter topic dlq.emails: the topic does not exist";
  server.cluster.groups.get("emails").deadLetterFailures = [failure];
  await go(page, "groups/emails");
  await waitForText(page, failure);
  assertNoErrors();
});

test("10,000 topics are paginated and searched", async (t) => {
  await open(t, page, "many", "topics");
  await waitForText(page, "1–50 of 10,000");
  await page.keyboard.press("n");
  await waitForText(page, "51–100 of 10,000");
  await page.getByLabel("Find a topic").fill("events-09999");
  await page.getByText("events-00100").waitFor({ state: "detached" });
  assert.equal(await page.locator("tbody tr").count(), 1);
  await page.getByLabel("Find a topic").fill("events nothing");
  await waitForText(page, /^Enter parts of the name, separated by spaces. Internal topics are hidden.$/);
  assertNoErrors();
});

test("failed brokers are reported at the top", async (t) => {
  await open(t, page, "half");
  await waitForText(page, "The cluster needs attention");
  await waitForText(page, "3 of 6");
  assertNoErrors();
});

test("an unreachable cluster is reported once, with a hint", async (t) => {
  await open(t, page, "no-cluster");
  await waitForText(page, "The cluster is unreachable");
  assert.equal(await page.getByRole("alert").count(), 1);
  assertNoErrors();
});

test("the last data stays visible when the cluster becomes unreachable", async (t) => {
  const server = await open(t, page, "healthy");
  await waitForText(page, "Brokers up");
  server.reach(false);
  await waitForText(page, "The cluster is unreachable.");
  await waitForText(page, /The data below is from \d\d:\d\d:\d\d/);
  // The notice can come from the list of brokers, before the request for the heading has failed.
  await page.getByRole("heading", { name: /^As of \d\d:\d\d:\d\d$/ }).waitFor();
  assert.equal(await page.getByRole("heading", { name: "The cluster is healthy" }).count(), 0);
  server.reach(true);
  await waitForText(page, /^The cluster is healthy, with \d warnings?$/);
  assertNoErrors();
});

test("old data is not presented as current while the cluster does not respond", async (t) => {
  const server = await open(t, page, "healthy");
  await waitForText(page, "The cluster is healthy");
  server.hang(true);
  await waitForText(page, /^Waiting for the cluster, as of \d\d:\d\d:\d\d$/);
  server.hang(false);
  await waitForText(page, "The cluster is healthy");
  assertNoErrors();
});

test("old data from the server's cache has one notice, whatever the browser's clock shows", async (t) => {
  const other = await page.context().browser().newPage();
  await other.clock.install({ time: Date.now() + 3_600_000 });
  const server = await open(t, other, "healthy");
  t.after(() => other.close());
  await waitForText(other, "The cluster is healthy");
  server.cluster.cacheAge = 46_000;
  await other.getByRole("heading", { name: /^As of \d\d:\d\d:\d\d$/ }).waitFor();
  assert.equal(await other.getByText("The cluster responds slowly.").count(), 1);
  server.cluster.cacheAge = 0;
  await waitForText(other, "The cluster is healthy");
});

test("a request that hangs does not stop the refresh of the other parts", async (t) => {
  const server = await open(t, page, "healthy");
  let hanging = 0;
  const count = (request) => (hanging += request.url().includes("slow-requests") ? 1 : 0);
  server.hang(true, "slow-requests");
  page.on("request", count);
  t.after(() => page.off("request", count));
  await waitUntil(() => hanging > 0);
  await page.waitForResponse(/api\/cluster$/);
  server.cluster.down.push(2);
  await waitForText(page, "The cluster needs attention");
  assert.equal(hanging, 1);
  assertNoErrors();
});

test("after an expired session, the login returns to the same page", async (t) => {
  const server = await open(t, page, "login", "groups/billing");
  const logIn = async (password) => {
    await page.getByLabel("Name").fill("alice");
    await page.getByLabel("Password").fill(password);
    await page.keyboard.press("Enter");
  };
  await logIn("wrong");
  await waitForText(page, "Wrong name or password.");
  await logIn("secret");
  await waitForText(page, "records behind");
  server.expire();
  await waitForText(page, "Your session has expired.");
  await logIn("secret");
  await waitForText(page, "records behind");
  assertNoErrors();
});

test("the login page warns if the password would travel in clear text", async (t) => {
  const server = await open(t, page, "login", "");
  const warning = "This connection is not encrypted";
  await page.getByLabel("Password").waitFor();
  assert.equal(await page.getByText(warning).count(), 0, "a loopback address is secure");
  const remote = await page.context().browser().newPage();
  t.after(() => remote.close());
  await remote.addInitScript(() => Object.defineProperty(window, "isSecureContext", { value: false }));
  await remote.goto(server.url);
  await waitForText(remote, warning);
});

test("a drain shows whether it ends with the console", async (t) => {
  const { cluster } = await open(t, page, "healthy", "");
  const drain = { broker: 1, total: 9, left: 9, stuck: [], error: null, running: true };
  cluster.drains.push({ ...drain, needs_console: false }, { ...drain, broker: 2, needs_console: true });
  await go(page, "moves");
  await waitForText(page, "drained");
  assert.equal(await page.getByText("the console runs the drain").count(), 1);
});

test("a read-only console has no controls for changes", async (t) => {
  await open(t, page, "read-only", "brokers/1");
  await waitForText(page, "Read-only");
  await page.locator("tbody tr").first().waitFor();
  assert.equal(await page.getByRole("checkbox").count(), 0);
  assert.equal(await page.getByText("Drain …").count(), 0);
});

/** The tables and tabs that are cut off at the side. */
const scrolledParts = () =>
  page
    .locator(".scroll, .tabs")
    .evaluateAll((all) =>
      all.filter((one) => one.scrollWidth > one.clientWidth).map((one) => one.innerText.slice(0, 80)),
    );

test("no page is wider than a phone", async (t) => {
  await open(t, page, "mirrors", "", { width: 375, height: 740 });
  for (const path of [...PATHS, "mirrors", "topics/orders?filter=total%20%3E%20100&start=range&message=0:1000"]) {
    await go(page, path);
    await page
      .locator("main :is(table, form, .line, .detail, .settings, .empty, .field-filter mark)")
      .first()
      .waitFor();
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 375, path);
    assert.deepEqual(await scrolledParts(), [], path);
  }
  await open(t, page, "clusters", "", { width: 375, height: 740 });
  await page.getByRole("link", { name: "eu.archive" }).waitFor();
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 375, "clusters");
  assert.deepEqual(await scrolledParts(), [], "clusters");
  assertNoErrors();
});

test("the navigation fits on small screens, and leads to every section", async (t) => {
  await open(t, page, "mirrors", "", { width: 320, height: 640 });
  const navigation = page.getByRole("navigation", { name: "Console" });
  const more = navigation.getByRole("button", { name: "More" });
  const cutOff = () =>
    page
      .locator(".frame :is(a, button):visible")
      .evaluateAll((all) =>
        all.filter((one) => one.getBoundingClientRect().right > innerWidth).map((one) => one.outerHTML),
      );
  for (const section of ["Schemas", "Connect", "Moves", "Access", "Mirrors"]) {
    await more.click();
    assert.deepEqual(await cutOff(), []);
    await navigation.getByRole("link", { name: section }).click();
    await page.waitForURL(new RegExp(`#/${section.toLowerCase()}$`));
    assert.equal(await navigation.getByRole("link").count(), 4);
  }
  await more.click();
  await page.keyboard.press("Escape");
  assert.equal(await more.getAttribute("aria-expanded"), "false");
  for (const width of [701, 901, 1101]) {
    await page.setViewportSize({ width, height: 640 });
    assert.deepEqual(await cutOff(), [], `${width} pixels`);
  }
  assertNoErrors();
});

test("the first page draws all findings that it counts, in the server's order and with their age", async (t) => {
  const { cluster } = await open(t, page, "healthy", "");
  const refusals = Array(12).fill({ severity: "warning", cause: "User:shop has no ACL" });
  cluster.groups.clear();
  cluster.findings = [{ severity: "notice", cause: "Broker 2 was stopped" }, ...refusals];
  cluster.down = [1];
  await waitForText(page, "12 problems concern clients");
  const causes = page.locator(".findings > li > strong");
  assert.equal(await causes.first().innerText(), "Broker 2 was stopped");
  await page.getByRole("button", { name: "Show 8 more findings" }).click();
  await waitForText(page, "began 12 min ago");
  // The scene also has a nearly full disk and a failed connector.
  assert.equal(await causes.count(), 16);
  assertNoErrors();
});
