// Follows a migration between two running nodes on the page of mirrors.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { assertNoErrors, go, launch, show, waitForText } from "./browser.js";
import { startMock } from "./mock/server.js";
import { directory, freeBasePort, keys, run, StromProcess } from "./running.js";

const here = directory();
const nodes = [];
let page;
let source;
let target;
let url;

/** Starts a node, and returns a function that runs commands for it. */
function startNode(name, port, ...flags) {
  const listeners = `listeners=PLAINTEXT://127.0.0.1:${port}`;
  const common = ["--data-dir", join(here, name), "--admin", "127.0.0.1:0", "--set", listeners];
  nodes.push(new StromProcess(["standalone", ...common, ...flags]));
  const address = `127.0.0.1:${port}`;
  return { address, strom: (command, input) => strom(`${command} -b ${address}`, input) };
}

const strom = (command, input) => run(process.env.STROM_BIN, command.split(" "), input);

before(async () => {
  page = await launch();
  const port = await freeBasePort();
  source = startNode("source", port, "--console", "none");
  target = startNode("target", port + 10, "--console", "127.0.0.1:0", "--set", `strom.mirror.config.dir=${here}`);
  [, url] = await Promise.all([nodes[0].waitForOutput(/strom is ready/), nodes[1].url()]);
  await source.strom("topic create orders --partitions 3");
  await source.strom("produce orders", "order\n".repeat(300));
  await source.strom("consume orders --group billing --from-beginning -n 100");
});
after(async () => {
  await page.context().browser().close();
  for (const node of nodes) node.end();
});

/** Waits until the page proposes a command with `verb`, and runs it. */
async function followStep(verb, more = "") {
  const command = await page.locator(".command code", { hasText: `strom mirror ${verb} old` }).innerText();
  await strom(command.replace(/^strom /, "") + more);
}

test("a mirror without its file is a problem on the first page", async () => {
  await show(page, url);
  await waitForText(page, "Brokers up");
  assert.equal(await page.getByRole("link", { name: "Mirrors" }).count(), 0);
  await target.strom("mirror create old");
  await page.locator(".findings", { hasText: /Mirror old .*old\.properties/ }).waitFor();
  await page.getByRole("link", { name: "Mirrors" }).click();
  await followStep("describe");
  assertNoErrors();
});

test("the proposed commands lead through a migration", async (t) => {
  const file = join(here, "old.properties");
  writeFileSync(file, `bootstrap.servers=${source.address}\n`);
  await page.getByRole("row", { name: /orders Mirroring 3 0 .*100%/ }).waitFor();
  await followStep("check", ` --source-config ${file}`);

  const mock = await startMock("mirrors");
  t.after(() => mock.close());
  const fetchMirror = async (server) => (await (await fetch(`${server}api/mirrors`)).json()).mirrors[0];
  const [real, mocked] = await Promise.all([url, mock.url].map(fetchMirror));
  assert.deepEqual(keys(mocked, real), keys(real, mocked));

  await target.strom("consume orders --group billing -n 200");
  await page.getByRole("row", { name: /^billing .*Moved here$/ }).waitFor();
  await followStep("promote", " --force");
  await target.strom("mirror promote old --all --force --yes");
  await followStep("delete", " --yes");
  await waitForText(page, "No mirrors");
  await go(page, "");
  await waitForText(page, "Brokers up");
  assert.equal(await page.getByRole("link", { name: "Mirrors" }).count(), 0);
  assertNoErrors();
});
