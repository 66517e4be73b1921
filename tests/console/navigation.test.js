// Tests that the timers and requests of a page do not change the address after the user has left it.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { launch, open, waitUntil, waitUntilLoaded, assertNoErrors } from "./browser.js";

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

for (const [situation, places] of [
  ["is on another page", [["#/groups", /groups/i]]],
  ["has left and returned", [["#/groups", /groups/i], ["#/new-topic", /new topic/i]]],
])
  test(`a change that completes late does not navigate if the user ${situation}`, async (t) => {
    await open(t, page, "healthy", "new-topic");
    let creation;
    const hold = (route) => (route.request().postDataJSON()?.execute ? (creation = route) : route.continue());
    await page.route("**/api/topics", hold);
    t.after(() => page.unrouteAll());
    await page.getByRole("textbox", { name: /^Name/ }).fill("late");
    await waitUntilLoaded(page);
    await page.getByRole("textbox", { name: /^Name/ }).press("Enter");
    await waitUntil(() => creation);
    for (const [hash, name] of places) {
      await page.evaluate((hash) => (location.hash = hash), hash);
      await page.getByRole("heading", { name, level: 1 }).waitFor();
    }
    await creation.fulfill({ json: {} });
    await waitUntilLoaded(page);
    assert.equal(await page.evaluate(() => location.hash), places.at(-1)[0]);
    assertNoErrors();
  });
