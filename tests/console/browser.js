// Opens the console in Chromium, and collects errors.

import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import { chromium } from "playwright-core";
import { startMock } from "./mock/server.js";

/** Long enough for a busy machine. */
const TIMEOUT_MS = 90_000;
const POLL_INTERVAL_MS = 100;

const errors = [];

/** Opens a page in the distribution's Chromium. Its sandbox does not work for root. */
export async function launch() {
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: ["--disable-gpu", ...(process.getuid() === 0 ? ["--no-sandbox"] : [])],
  });
  const page = await browser.newPage({ acceptDownloads: true });
  page.setDefaultTimeout(TIMEOUT_MS);
  await page.addInitScript(markRequests);
  page.on("pageerror", (error) => errors.push(error.stack));
  page.on("console", (message) => {
    // The browser logs all responses with status 400 or above.
    if (message.type() === "error" && !message.text().startsWith("Failed to load resource"))
      errors.push(message.text());
  });
  page.on("request", (request) => {
    if (!/^(http:\/\/127\.0\.0\.1:|blob:|about:)/.test(request.url()))
      errors.push(`request to another host: ${request.url()}`);
  });
  return page;
}

/**
 * Runs in the browser, and sets `data-loading` on the document while requests are pending. The console draws a response
 * and sends follow-up requests within the same task, so tests cannot see a gap between them.
 */
function markRequests() {
  let pending = 0;
  const add = (change) => document.documentElement.toggleAttribute("data-loading", (pending += change) > 0);
  const track = (promise) => {
    add(1);
    return promise.finally(() => add(-1));
  };
  const [fetch, json] = [window.fetch.bind(window), Response.prototype.json];
  window.fetch = (...args) => track(fetch(...args));
  Response.prototype.json = function () {
    return track(json.call(this));
  };
}

/**
 * Waits until the current page has drawn all responses. A part that arrives late moves or replaces the elements below
 * it, which loses clicks and input. After a click on a link, first wait for an element of the new page.
 */
export const waitUntilLoaded = (page) =>
  page.locator("html:not([data-loading]) main:not(:has(.waiting))").waitFor({ state: "attached" });

/** Starts a mock server for `scene` and opens `path`. The server stops after the test. */
export async function open(test, page, scene, path, viewport) {
  const server = await startMock(scene);
  test.after(async () => {
    await page.goto("about:blank");
    await server.close();
  });
  await show(page, server.url, path, viewport);
  return server;
}

/** Opens `path` of the console at `url`, and waits until it has loaded. */
export async function show(page, url, path = "", viewport = { width: 1280, height: 800 }) {
  await page.setViewportSize(viewport);
  errors.length = 0;
  await page.goto("about:blank");
  // The pointer stays where the last test left it. A live view holds back messages while the pointer is over them.
  await page.mouse.move(0, 0);
  await page.goto(`${url}#/${path}`);
  await waitUntilLoaded(page);
}

/** Navigates within the console, and waits until the new page has loaded. */
export async function go(page, path) {
  await page.evaluate((path) => {
    const before = location.hash;
    const shown = new Promise((resolve) => addEventListener("hashchange", () => setTimeout(resolve), { once: true }));
    location.hash = `#/${path}`;
    return location.hash === before ? null : shown;
  }, path);
  await waitUntilLoaded(page);
}

/** Waits until the page shows `text`. */
export const waitForText = (page, text) => page.getByText(text).first().waitFor();

/** Polls until `condition` returns a truthy value, and returns that value. */
export async function waitUntil(condition) {
  const deadline = performance.now() + TIMEOUT_MS;
  for (;;) {
    const value = await condition();
    if (value) return value;
    assert.ok(performance.now() < deadline, `timed out waiting for ${condition}`);
    await pause(POLL_INTERVAL_MS);
  }
}

/** Asserts that there were no errors, policy violations or requests to other hosts. */
export const assertNoErrors = () => assert.deepEqual(errors, []);
