// Restores a topic from the backup or the trash, as an operator does.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { assertNoErrors, go, launch, open, waitForText, waitUntilLoaded } from "./browser.js";

let page;
before(async () => (page = await launch()));
after(() => page.context().browser().close());

test("a deleted topic is restored to a moment on the time line", async (t) => {
  await open(t, page, "healthy", "topics");
  await page.getByRole("link", { name: "Restore" }).click();
  await waitForText(page, "Gaps, which cannot be restored");
  await waitUntilLoaded(page);
  await page.locator(".timeline svg").click({ position: { x: 40, y: 30 } });
  const time = new Date(await page.getByLabel("Point in time").inputValue());
  assert.ok(time < Date.now() - 5 * 86_400_000, "the time line begins on the left");
  await page.getByLabel("Topic in the backup").fill("invoices");
  await waitForText(page, "The new topic gets 3 partitions");
  await page.getByRole("button", { name: "Restore", exact: true }).click();
  await page.waitForURL(/#\/topics\/invoices\/partitions$/);
  assertNoErrors();
});

test("without a time, the cluster chooses the restore point", async (t) => {
  await open(t, page, "healthy", "restore");
  const preview = page.waitForRequest((request) => request.method() === "POST");
  await page.getByLabel("Topic in the backup").fill("invoices");
  assert.equal((await preview).postDataJSON().configs["strom.restore.topic"], "invoices");
  await waitForText(page, "the last restore point with this topic, currently that of");
  assertNoErrors();
});

test("a deleted topic is listed, and selected by the exact time of its deletion", async (t) => {
  await open(t, page, "healthy", "restore");
  await page.getByRole("button", { name: "Restore old-invoices" }).click();
  assert.equal(await page.locator(".timeline .deletion").count(), 1);
  await waitForText(page, /the restore point of .*:59\.250/);
  await page.getByRole("button", { name: "Restore", exact: true }).click();
  await page.waitForURL(/#\/topics\/old-invoices\/partitions$/);
  assertNoErrors();
});

test("the first page and the deletion of a topic mention the backup", async (t) => {
  const server = await open(t, page, "healthy", "");
  await waitForText(page, "Last restore point");
  await go(page, "topics/orders/delete");
  await waitForText(page, "The backup keeps the topic");
  server.cluster.topics.get("prices").configs["strom.backup.disable"] = "true";
  server.cluster.trashState = "disabled";
  await go(page, "topics/prices/delete");
  await waitForText(page, "This permanently deletes");
  assertNoErrors();
});

test("without a backup, a deleted topic is restored from the trash", async (t) => {
  const server = await open(t, page, "healthy", "topics");
  server.cluster.hasBackup = false;
  await go(page, "restore");
  await waitForText(page, "This cluster has no backup.");
  assert.equal(await page.locator(".notice.bad").count(), 0);
  await page.getByRole("link", { name: "Restore refunds-2025 from the trash" }).click();
  await page.getByLabel("Name of the new topic").fill("other");
  await waitForText(page, "These groups do not get their offsets back");
  await page.getByLabel("Name of the new topic").fill("refunds-2025");
  const request = page.waitForRequest((request) => request.postDataJSON()?.execute);
  await page.getByRole("button", { name: "Restore", exact: true }).click();
  const { configs } = (await request).postDataJSON();
  assert.deepEqual(configs, { "strom.restore.topic": "refunds-2025", "strom.restore.trash": "a1" });
  await page.waitForURL(/#\/topics\/refunds-2025\/partitions$/);
  assertNoErrors();
});
