// Checks the pages with axe-core, in both themes.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { assertNoErrors, go, launch, open } from "./browser.js";
import { PATHS } from "./mock/paths.js";

const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

let page;
before(async () => (page = await launch()));
after(() => page.context().browser().close());

async function assertAccessible(what) {
  await page.locator("main :is(table, form, .line, .detail, .settings, .empty, .field-filter mark)").first().waitFor();
  const { violations } = await page.evaluate(() => window.axe.run());
  const found = violations.map(({ id, nodes }) => `${id}: ${nodes.map((node) => node.html.slice(0, 200)).join("\n")}`);
  assert.deepEqual(found, [], what);
}

for (const colorScheme of ["light", "dark"]) {
  test(`axe-core finds nothing in the ${colorScheme} theme`, async (t) => {
    await page.emulateMedia({ colorScheme });
    await open(t, page, "healthy");
    // Evaluated like in the developer tools, because the page's policy forbids other scripts.
    await page.evaluate(AXE);
    for (const path of PATHS) {
      await go(page, path);
      await assertAccessible(path);
    }
    for (const [scene, path] of [["clusters"], ["sign-on"], ["mirrors"], ["mirrors", "mirrors"]]) {
      await open(t, page, scene, path);
      await page.evaluate(AXE);
      await assertAccessible(scene);
    }
    assertNoErrors();
  });
}
