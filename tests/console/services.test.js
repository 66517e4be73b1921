// Tests tasks with schemas and connectors.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { assertNoErrors, go, launch, open, waitForText } from "./browser.js";

let page;
before(async () => (page = await launch()));
after(() => page.context().browser().close());

const button = (name) => page.getByRole("button", { name, exact: true });

test("shows what has changed between two versions of a schema", async (t) => {
  await open(t, page, "healthy", "topics/orders");
  await page.getByRole("link", { name: "orders-value" }).click();
  await page.getByRole("list", { name: "Changed fields" }).getByText("currency").waitFor();
  const after = page.locator(".compare td.after.changed");
  assert.match(await after.allInnerTexts().then((texts) => texts.join("\n")), /"currency"/);
  await page.getByLabel("Compared with").selectOption("none");
  await page.locator("pre", { hasText: '"currency"' }).waitFor();
  assertNoErrors();
});

test("registers a schema only if it is compatible", async (t) => {
  const server = await open(t, page, "healthy", "schemas/orders-value");
  await page.getByRole("link", { name: "New version" }).click();
  await waitForText(page, "This schema is already registered as version 2.");
  const schema = page.getByRole("textbox", { name: /^Schema/ });
  const add = async (field) =>
    schema.fill((await schema.inputValue()).replace(/\n {2}\]\n\}$/, `,\n    ${field}\n  ]\n}`));
  await schema.fill("{");
  await waitForText(page, /^Line 1: /);
  await page.reload();
  await waitForText(page, "This schema is already registered as version 2.");
  const original = await schema.inputValue();
  await add('{ "name": "vat", "type": "int" }');
  await waitForText(page, "The new field vat has no default value.");
  assert.ok(await button("Register").isDisabled());
  await schema.fill(original);
  await add('{ "name": "vat", "type": "int", "default": 0 }');
  await waitForText(page, "The schema is compatible");
  assert.equal(server.cluster.registry.subjects.get("orders-value").versions.length, 2, "a check registers nothing");
  await button("Register").click();
  await waitForText(page, "Version 3 is registered.");
  assertNoErrors();
});

test("deletes a subject, then permanently", async (t) => {
  const server = await open(t, page, "healthy", "schemas/customers-key");
  await page.getByRole("link", { name: "Delete …" }).click();
  await waitForText(page, "This deletes 1 version.");
  await button("Delete").click();
  await page.getByRole("row", { name: /customers-key.*deleted/ }).waitFor();
  await page.getByRole("link", { name: "customers-key" }).click();
  await page.getByRole("link", { name: "Delete permanently …" }).click();
  await waitForText(page, "This permanently deletes 1 version.");
  assert.ok(await button("Delete permanently").isDisabled());
  await page.getByLabel("Enter the subject's name to confirm").fill("customers-key");
  await button("Delete permanently").click();
  await page.waitForURL(/#\/schemas$/);
  assert.ok(!server.cluster.registry.subjects.has("customers-key"));
  assertNoErrors();
});

test("restarts a failed connector, starting at the first page", async (t) => {
  const server = await open(t, page, "healthy");
  await waitForText(page, "SerializationException: Unknown magic byte!");
  await page.getByRole("link", { name: "Show its state" }).click();
  await waitForText(page, "Task 1 has failed");
  await page.getByText("Stack trace").click();
  await waitForText(page, /WorkerSinkTask\.poll/);
  await button("Restart failed parts").click();
  await page.getByText("Task 1 has failed").waitFor({ state: "detached" });
  assert.ok(server.cluster.connectors.get("orders-to-files").tasks.every(({ state }) => state === "RUNNING"));
  await go(page, "topics/orders");
  await waitForText(page, "schema");
  assert.equal(await page.getByText("failed connector").count(), 0);
  assertNoErrors();
});

test("edits the settings of a connector with the plugin's validation", async (t) => {
  const server = await open(t, page, "healthy", "connect/main/warehouse/settings");
  await page.getByLabel("tasks.max").fill("many");
  await waitForText(page, /Not a number of type INT/);
  assert.ok(await button("Save").isDisabled());
  await page.getByLabel("tasks.max").fill("4");
  await waitForText(page, "Saving restarts the tasks with these changes:");
  await button("Save").click();
  await page.waitForURL(/#\/connect\/main\/warehouse$/);
  const { config } = server.cluster.connectors.get("warehouse");
  assert.deepEqual([config["tasks.max"], config.topics], ["4", "inventory,shipments"]);
  assertNoErrors();
});

test("creates a connector from pasted settings", async (t) => {
  const server = await open(t, page, "healthy", "connect");
  await page.getByRole("link", { name: "New connector" }).click();
  await page.getByText("Paste settings").click();
  const settings = { "connector.class": "FileStreamSink", topics: "orders", file: "/tmp/orders" };
  await page.getByLabel("JSON, or lines of key=value").fill(JSON.stringify({ name: "copy", config: settings }));
  await button("Fill in the form").click();
  await page.locator("button.primary:enabled", { hasText: "Create" }).click();
  await page.waitForURL(/#\/connect\/main\/copy$/);
  assert.equal(server.cluster.connectors.get("copy").config.file, "/tmp/orders");
  assertNoErrors();
});
