// Tests that the timers and requests of a page do not change the address after the user has left it.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { launch, open, waitUntilLoaded, assertNoErrors } from "./browser.js";

let page;
before(async () => (page = await launch()));
after(() => page.context().browser().close());

/**
 * Runs in the browser. Sends an event to an element, and navigates to `hash`. The timers that the event has set expire
 * before the console is notified of the new address. Returns the address after that.
 */
function navigateBeforeTimers(element, [event, hash]) {
  const [timers, original] = [[], window.setTimeout];
  window.setTimeout = (expire) => void timers.push(expire);
  element.dispatchEvent(new Event(event, { bubbles: true }));
  window.setTimeout = original;
  location.hash = hash;
  for (const expire of timers) expire();
  return { timers: timers.length, hash: location.hash };
}

for (const [action, selector, event, hash] of [
  ["selecting a message", "li:nth-child(2) .line", "click", "#/groups"],
  ["selecting a message", "li:nth-child(2) .line", "click", "#/topics/orders?partitions=1"],
  ["typing a search", "[data-search]", "input", "#/groups"],
])
  test(`${action} does not undo the navigation to ${hash} that follows`, async (t) => {
    await open(t, page, "healthy", "topics/orders?partitions=0");
    assert.deepEqual(await page.locator(selector).evaluate(navigateBeforeTimers, [event, hash]), { timers: 1, hash });
    assertNoErrors();
  });

test("a change that completes late does not take the user away from another page", async (t) => {
  await open(t, page, "healthy", "new-topic");
  let hold;
  const held = new Promise((resolve) => (hold = resolve));
  await page.route("**/api/topics", (route) => (route.request().postDataJSON()?.execute ? hold(route) : route.continue()));
  t.after(() => page.unrouteAll());
  await page.getByRole("textbox", { name: /^Name/ }).fill("late");
  await waitUntilLoaded(page);
  await page.getByRole("textbox", { name: /^Name/ }).press("Enter");
  const creation = await held;
  await page.evaluate(() => (location.hash = "#/groups"));
  await page.getByRole("heading", { name: /groups/i, level: 1 }).waitFor();
  await creation.fulfill({ json: {} });
  await waitUntilLoaded(page);
  assert.equal(await page.evaluate(() => location.hash), "#/groups");
  assertNoErrors();
});
