// The page of mirrors, with a mock cluster.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { nextStep } from "../../crates/tools/console/web/js/mirror-state.js";
import { assertNoErrors, launch, open, waitForText } from "./browser.js";

let page;
before(async () => (page = await launch()));
after(() => page.context().browser().close());

const menuEntry = () => page.getByRole("navigation", { name: "Console" }).getByRole("link", { name: "Mirrors" });

test("the next step follows the states of the topics and groups", () => {
  const verb = (states, here = 0) => nextStep({ states, groups: { total: 2, here } }).verb;
  assert.equal(verb({}), "describe");
  assert.equal(verb({ COPYING: 1, MIRRORING: 1 }), "describe");
  assert.equal(verb({ MIRRORING: 2 }), "check");
  assert.equal(verb({ MIRRORING: 2 }, 1), "promote");
  assert.equal(verb({ MIRRORING: 1, PROMOTED: 1 }), "promote");
  assert.equal(verb({ PROMOTED: 2 }, 2), "delete");
  assert.equal(verb({ PROMOTED: 1, DIVERGED: 1 }, 2), "delete");
  assert.equal(verb({ PROMOTED: 1, REVERTING: 1 }, 2), "describe");
  assert.equal(verb({ PROMOTED: 1, FAILED: 1 }, 2), "describe");
  assert.equal(verb({ PROMOTED: 1, UNKNOWN: 1 }, 2), "describe");
  const ofStandby = (states) => nextStep({ states, groups: { total: 2, here: 0 }, is_standby: true }).verb;
  assert.equal(ofStandby({ COPYING: 1, MIRRORING: 1 }), "describe");
  assert.equal(ofStandby({ MIRRORING: 2 }), "failover");
  assert.equal(ofStandby({ PROMOTED: 2 }), "delete");
});

test("the first page leads to a failed mirror and its reason", async (t) => {
  await open(t, page, "mirrors");
  await waitForText(page, "Mirror old can no longer copy some topics");
  assert.equal(await page.getByText("Mirror standby").count(), 0);
  await page.getByRole("link", { name: "Show the mirror" }).first().click();
  const first = page.getByRole("table", { name: "Topics" }).locator("tbody tr").first();
  assert.match(await first.innerText(), /customers\s+the source has lost records\s+Failed/);
  await page.getByRole("row", { name: "share Waits for the end of its 2 members at the source" }).waitFor();
  await waitForText(page, "has groups with members in both clusters");
  await page.getByRole("row", { name: "consumer Has members in both clusters" }).waitFor();
  await waitForText(page, "MkU3OEVBNTcwNTJENDM2Qg");
  assertNoErrors();
});

test("copies the command of the next step", async (t) => {
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await open(t, page, "mirrors", "topics");
  await menuEntry().click();
  await page.getByRole("link", { name: "standby" }).click();
  await waitForText(page, "strom mirror failover standby");
  await page.getByRole("button", { name: "Copy" }).click();
  await page.getByRole("button", { name: "Copied" }).waitFor();
  const copied = await page.evaluate(() => navigator.clipboard.readText());
  assert.equal(copied, "strom mirror failover standby --all --dry-run -b kafka-1.example:9092,kafka-2.example:9092");
  assertNoErrors();
});

test("the topics of a large mirror are paginated and searched", async (t) => {
  await open(t, page, "many", "mirrors");
  await waitForText(page, "1–50 of 9,999");
  await page.getByLabel("Find a topic or group").fill("events-09876");
  await page.getByRole("link", { name: "events-09876" }).waitFor();
  assertNoErrors();
});

test("a cluster without mirrors has no entry in the navigation", async (t) => {
  await open(t, page, "healthy", "mirrors");
  await waitForText(page, "No mirrors");
  assert.equal(await menuEntry().count(), 0);
});
