// Restores a topic from the backup, as an operator does.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { assertNoErrors, launch, open, waitForText } from "./browser.js";

let page;
before(async () => (page = await launch()));
after(() => page.context().browser().close());

test("a deleted topic is restored to a moment on the time line", async (t) => {
  await open(t, page, "healthy", "topics");
  await page.getByRole("link", { name: "Restore" }).click();
  await waitForText(page, "Gaps, which cannot be restored");
  const time = page.getByLabel("Point in time");
  const newest = await time.inputValue();
  await page.locator(".timeline svg").click({ position: { x: 40, y: 10 } });
  assert.ok((await time.inputValue()) < newest, "the time line begins on the left");
  await page.getByLabel("Topic in the backup").fill("invoices");
  await waitForText(page, "The new topic gets 3 partitions");
  await page.getByRole("button", { name: "Restore" }).click();
  await page.waitForURL(/#\/topics\/invoices\/partitions$/);
  assertNoErrors();
});
