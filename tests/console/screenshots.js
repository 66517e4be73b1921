// Takes screenshots of the pages in both themes and at phone width: node screenshots.js DIRECTORY [SCENE|URL [PATH…]]

import { mkdirSync } from "node:fs";
import { go, launch } from "./browser.js";
import { PATHS } from "./mock/paths.js";
import { startMock } from "./mock/server.js";

const SCREENSHOTS = [
  ...PATHS.map((path) => ["healthy", path]),
  ["mirrors", ""],
  ["mirrors", "mirrors"],
  ["half", ""],
  ["hostile", "topics"],
  ["login", ""],
  ["sign-on", ""],
  ["clusters", ""],
  ["no-cluster", ""],
  ["small", "topics"],
];
const SIZES = {
  light: { width: 1280, height: 800 },
  dark: { width: 1280, height: 800, dark: true },
  "phone-light": { width: 390, height: 844 },
  "phone-dark": { width: 390, height: 844, dark: true },
};

const [directory = "screenshots", scene, ...paths] = process.argv.slice(2);
mkdirSync(directory, { recursive: true });
const page = await launch();
const wanted = scene ? (paths.length > 0 ? paths : [""]).map((path) => [scene, path]) : SCREENSHOTS;
for (const name of new Set(wanted.map(([name]) => name))) {
  const server = name.startsWith("http") ? { url: name, close() {} } : await startMock(name);
  await page.goto(server.url);
  for (const [, path] of wanted.filter(([of]) => of === name)) {
    await go(page, path);
    await page.waitForLoadState("networkidle");
    for (const [size, { dark = false, ...viewport }] of Object.entries(SIZES)) {
      await page.setViewportSize(viewport);
      await page.emulateMedia({ colorScheme: dark ? "dark" : "light" });
      await page.screenshot({
        path: `${directory}/${name.replaceAll(/[^a-z]+/g, "")}-${path.replaceAll(/[^a-z0-9]+/g, "-") || "cluster"}-${size}.png`,
      });
    }
  }
  await page.goto("about:blank");
  await server.close();
}
await page.context().browser().close();
