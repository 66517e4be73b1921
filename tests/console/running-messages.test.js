// Tests messages in a running cluster: formats, filters, huge values, schemas, sending again and deleting.

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { launch, show, waitForText, waitUntil, assertNoErrors } from "./browser.js";
import { directory, run, StromProcess } from "./running.js";

const KAFKA = "127.0.0.1:21396";
const HUGE = 20 * 1024 * 1024;
const ORDER = JSON.stringify({
  type: "record",
  name: "Order",
  fields: [
    { name: "customer", type: "string" },
    { name: "total", type: "double" },
  ],
});
/** The responses of a schema registry with one subject. */
const REGISTRY = {
  "/subjects": ["orders-value"],
  "/subjects/orders-value/versions": [1],
  "/subjects/orders-value/versions/latest": { subject: "orders-value", version: 1, id: 1, schema: ORDER },
  "/schemas/ids/1": { schema: ORDER },
  "/config": { compatibilityLevel: "BACKWARD" },
};

let page;
let node;
let consoleProcess;
let registry;
let url;

const strom = (command, input) => run(process.env.STROM_BIN, [...command.split(" "), "-b", KAFKA], input);
const api = async (path) => (await fetch(`${url}api/${path}`)).json();

before(async () => {
  page = await launch();
  registry = createServer((request, response) => {
    const answer = REGISTRY[new URL(request.url, "http://registry").pathname];
    response.writeHead(answer ? 200 : 404, { "Content-Type": "application/json" });
    response.end(JSON.stringify(answer ?? { error_code: 40401, message: "not found" }));
  });
  await new Promise((listening) => registry.listen(0, "127.0.0.1", listening));
  const flags = ["--admin", "127.0.0.1:0", "--console", "none", "--set", `listeners=PLAINTEXT://${KAFKA}`];
  node = new StromProcess(["standalone", "--data-dir", join(directory(), "data"), ...flags]);
  await node.waitForOutput(/strom is ready/);
  for (const topic of ["orders", "copies"]) await strom(`topic create ${topic} --partitions 1`);
  await strom("topic create odd --partitions 1 -c max.message.bytes=31457280");
  const schemas = `http://127.0.0.1:${registry.address().port}`;
  consoleProcess = new StromProcess(
    ["console", "-b", KAFKA, "--listen", "127.0.0.1:0", "--allow-changes", "--schema-registry", schemas],
  );
  url = await consoleProcess.url();
});
after(async () => {
  await page.context().browser().close();
  consoleProcess?.end();
  node?.end();
  registry?.close();
});

test("writes a message with a schema, and finds it by its fields", async () => {
  await show(page, url, "topics/orders/produce");
  const value = page.getByRole("textbox", { name: /^Value/ });
  await value.fill('{"customer": "Ada", "total": "many"}');
  await waitForText(page, 'total: expected a number, not "many"');
  await value.fill('{"customer": "Ada", "total": 490.5}');
  await waitForText(page, /^This writes /);
  await page.getByRole("button", { name: "Write" }).click();
  await waitForText(page, "Written to partition 0 at offset 0.");
  // A search only waits 1 s for a schema that is not cached yet, and the page does not repeat it.
  await waitUntil(async () => (await api("topics/orders/messages")).messages[0]?.value.format === "avro");
  await show(page, url, "topics/orders?filter=total > 490 and customer = \"Ada\"");
  await page.locator(".pane pre", { hasText: '"customer": "Ada"' }).waitFor();
  await waitForText(page, /^, Avro/);
  const { messages } = await api("topics/orders/messages?filter=total+%3E+491");
  assert.deepEqual(messages, []);
  assertNoErrors();
});

test("sends a message again with the same bytes", async () => {
  await show(page, url, "topics/orders/produce?from=0:0");
  await page.getByLabel("Topic").fill("copies");
  await waitForText(page, /of copies\.$/);
  await page.getByRole("button", { name: "Send" }).click();
  await waitForText(page, "Written to partition 0 at offset 0.");
  const bytes = async (topic) =>
    Buffer.from(await (await fetch(`${url}api/topics/${topic}/messages/0/0/value`)).arrayBuffer());
  const original = await bytes("orders");
  assert.deepEqual([...original.subarray(0, 5)], [0, 0, 0, 0, 1]);
  assert.ok(original.equals(await bytes("copies")));
  assertNoErrors();
});

test("terminal codes, HTML and a value of 20 MB are text, and the page stays usable", async () => {
  const values = ["\u001b[31mred\u001b[0m", "<img src=x onerror=\"document.title='harmed'\">", "x".repeat(HUGE), "last"];
  await strom("produce odd", `${values.join("\n")}\n`);
  await show(page, url, "topics/odd?order=oldest");
  await page.locator(".pane pre", { hasText: "‹U+001B›[31mred" }).waitFor();
  await page.keyboard.press("j");
  await page.locator(".pane pre", { hasText: "<img src=x" }).waitFor();
  await page.keyboard.press("j");
  await waitForText(page, "Only the beginning is shown.");
  await waitForText(page, "20 MiB");
  await page.keyboard.press("j");
  await page.locator(".pane pre", { hasText: /^last$/ }).waitFor();
  assert.equal(await page.locator("main img").count(), 0);
  assert.match(await page.title(), / · Strom$/);
  const download = await fetch(`${url}api/topics/odd/messages/0/2/value`);
  assert.equal((await download.arrayBuffer()).byteLength, HUGE);
  assertNoErrors();
});

test("deletes the oldest records", async () => {
  await show(page, url, "topics/odd/delete-records");
  await page.getByText("records before an offset").click();
  await page.getByLabel("First offset to keep").fill("3");
  await waitForText(page, "This deletes 3 records in 1 partition");
  await page.getByLabel("Enter the topic's name to confirm").fill("odd");
  await page.getByRole("button", { name: "Delete 3 records" }).click();
  await waitForText(page, "3 records deleted.");
  const { messages } = await api("topics/odd/messages");
  assert.deepEqual(
    messages.map(({ offset }) => offset),
    [3],
  );
  assertNoErrors();
});
