// Keeps the console's first page open for tests/drill. Prints its findings as a line of JSON for each line of input.
// A line that is not empty is a path without an ending, under which screenshots are saved.
//
//   node first-finding.js URL

import { createInterface } from "node:readline";
import { launch } from "./browser.js";

const page = await launch();
await page.goto(process.argv[2]);
for await (const path of createInterface(process.stdin)) {
  if (path) await saveScreenshots(path);
  const findings = await page
    .locator(".findings > li")
    .evaluateAll((all) => all.map((one) => ({ ...one.dataset, cause: one.querySelector("strong").textContent })));
  console.log(JSON.stringify(findings));
}
await page.context().browser().close();

async function saveScreenshots(path) {
  for (const width of [390, 1280]) {
    for (const colorScheme of ["dark", "light"]) {
      await page.setViewportSize({ width, height: 800 });
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: `${path}-${width}-${colorScheme}.png` });
    }
  }
}
