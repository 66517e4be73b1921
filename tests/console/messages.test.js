// Tests reading, filtering, writing and deleting messages with the mock server.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { go, launch, open, waitForText, assertNoErrors } from "./browser.js";

let page;
before(async () => (page = await launch()));
after(() => page.context().browser().close());

const pane = () => page.locator(".pane");

test("walks through messages by keyboard, with the value at the side", async (t) => {
  await open(t, page, "healthy", "topics/orders?partitions=0");
  await pane().getByRole("heading", { name: /^Value/ }).waitFor();
  const offsets = page.locator(".line .position:nth-child(3)");
  const [, second, third] = (await offsets.allTextContents()).map((text) => text.match(/\d+/)[0]);
  await page.keyboard.press("j");
  await page.locator(".line").nth(1).and(page.locator("[aria-current]")).waitFor();
  await page.waitForURL(new RegExp(`message=0%3A${second}`));
  await page.keyboard.press("ArrowDown");
  await page.locator(".line").nth(2).and(page.locator("[aria-current]")).waitFor();
  await page.waitForURL(new RegExp(`message=0%3A${third}`));
  await page.keyboard.press("k");
  await page.waitForURL(new RegExp(`message=0%3A${second}`));
  // A link shows the same message, also if the list has changed.
  await page.reload();
  await pane().waitFor();
  await page.locator(`.pane a[href$="/messages/0/${second}"]`, { hasText: "Open" }).waitFor();
  assertNoErrors();
});

test("on a phone, the details are below the line", async (t) => {
  await open(t, page, "healthy", "topics/orders", { width: 390, height: 800 });
  await page.locator(".line").first().click();
  await page.locator("li.open .detail").waitFor();
  assert.equal(await pane().count(), 0);
  await page.locator(".line").first().click();
  await page.locator("li.open").waitFor({ state: "detached" });
  assertNoErrors();
});

test("filters by field, and names the place of a mistake", async (t) => {
  await open(t, page, "healthy", "topics/orders");
  const filter = page.getByLabel("Filter by field");
  await filter.fill("total >");
  await filter.press("Enter");
  await waitForText(page, /^At character 8: expected a number/);
  await filter.fill("total > 200");
  await filter.press("Enter");
  await waitForText(page, /^Searched [\d,]+ records, found [1-9]/);
  for (const value of await page.locator(".line .value").allTextContents())
    assert.ok(Number(/"total":([\d.]+)/.exec(value)[1]) > 200, value);
  assertNoErrors();
});

test("the starting point follows the address", async (t) => {
  await open(t, page, "healthy", "topics/orders");
  const start = page.getByLabel("Where to start");
  await start.selectOption("between two times");
  await page.getByLabel("From").fill("2026-01-01T00:00:00");
  await page.waitForURL(/since=\d+/);
  await waitForText(page, /^UTC/);
  await page.getByRole("link", { name: "Messages" }).click();
  await page.waitForURL(/#\/topics\/orders$/);
  await page.getByLabel("From", { exact: true }).waitFor({ state: "detached" });
  assert.equal(await start.inputValue(), "newest");
  assertNoErrors();
});

test("uploads a schema to read messages without a registry", async (t) => {
  // The newest message changes with time, and some messages have no value.
  await open(t, page, "healthy", "topics/orders?partitions=0&message=0:1000");
  await page.getByLabel("Format of the value").selectOption("Protobuf …");
  const schema = page.getByLabel("Protobuf schema");
  await schema.fill("nonsense");
  await page.getByRole("button", { name: "Use" }).click();
  await waitForText(page, "invalid schema: expected a message");
  await schema.fill('syntax = "proto3"; message Order {}');
  await page.getByRole("button", { name: "Use" }).click();
  await page.getByLabel("Message type").selectOption("shop.Order");
  await page.getByRole("button", { name: "Use" }).click();
  await page.waitForURL(/value_format=protobuf%3A0123456789abcdef%3Ashop\.Order/);
  assertNoErrors();
});

test("sends a message again, with a change and to another topic", async (t) => {
  const server = await open(t, page, "healthy", "topics/orders/messages/0/1000");
  await page.getByRole("link", { name: "Send again …" }).click();
  const value = page.getByLabel(/^Value/);
  assert.match(await value.inputValue(), /"customer"/);
  await page.getByLabel("Topic").fill("gone");
  await waitForText(page, "topic gone does not exist");
  await page.getByLabel("Topic").fill("returns");
  await value.fill('{"a": 1');
  await waitForText(page, /^This is not valid JSON, so it is written as text/);
  await value.fill('{"a": 1}');
  await waitForText(page, /^This writes .* of returns\.$/);
  await page.getByRole("button", { name: "Send" }).click();
  await waitForText(page, "Written to partition 0");
  const source = { topic: "orders", partition: 0, offset: 1000 };
  assert.deepEqual(server.cluster.written, [{ topic: "returns", key: "original", value: { text: '{"a": 1}' }, source }]);
  assertNoErrors();
});

test("a message that is sent again stays in its partition, unless its key changes", async (t) => {
  await open(t, page, "healthy", "topics/orders/produce?from=4:1000");
  await waitForText(page, /to partition 4 of orders\.$/);
  await page.getByPlaceholder("4, as the original").waitFor();
  await page.getByRole("textbox", { name: /^Key/ }).fill("another");
  await page.getByPlaceholder("by key").waitFor();
  assertNoErrors();
});

test("aborted and open transactions are marked, and read_committed hides them", async (t) => {
  await open(t, page, "healthy", "topics/payments?partitions=0");
  await page.locator(".line", { hasText: "open transaction" }).first().waitFor();
  await page.locator(".line", { hasText: "aborted" }).first().click();
  await pane().getByText("was aborted").waitFor();
  await page.getByRole("link", { name: "Send again …" }).click();
  await page.locator("form").getByText("was aborted").waitFor();
  await go(page, "topics/payments?partitions=0");
  await page.getByLabel("Isolation level").selectOption("read_committed");
  await page.waitForURL(/isolation=read_committed/);
  await page.locator(".messages:has(.line):not(:has(.outcome))").waitFor();
  assertNoErrors();
});

test("a partition leads to the transaction that holds back its last stable offset", async (t) => {
  await open(t, page, "healthy", "topics/payments/partitions");
  await page.getByRole("columnheader", { name: "Last stable offset" }).waitFor();
  await page.getByRole("link", { name: "open transaction" }).click();
  await page.getByRole("row", { name: /payments-tx 2 min 15 min Ongoing payments/ }).waitFor();
  assertNoErrors();
});

test("the list shows whole keys, and a column for each filtered field", async (t) => {
  await open(t, page, "healthy", "topics/payments?filter=total > 200");
  await waitForText(page, /^Searched [\d,]+ records, found [1-9]\d*$/);
  assert.deepEqual((await page.locator(".heads > span").allTextContents()).slice(3), ["Key", "total", "Value"]);
  for (const total of await page.locator(".line .filtered bdi").allTextContents())
    assert.ok(Number(total) > 200, total);
  const cutOff = (cells) => cells.filter((cell) => cell.scrollWidth > cell.clientWidth).map((cell) => cell.textContent);
  assert.deepEqual(await page.locator(".line > :not(.value), .heads > span").evaluateAll(cutOff), []);
  assertNoErrors();
});

test("writes a message with a schema, and shows mistakes beside their field", async (t) => {
  const server = await open(t, page, "healthy", "topics/orders/produce");
  const mistake = (text) => page.locator("label small.bad", { hasText: text }).waitFor();
  await page.getByRole("textbox", { name: /^Key/ }).fill("4999.5");
  await page.getByLabel("Format of the key").selectOption("Long (8 bytes)");
  await page.getByLabel(/^Value/).fill('{"total": 5}');
  await mistake("expected a whole number");
  assert.ok(await page.getByRole("button", { name: "Write" }).isDisabled());
  await page.getByRole("textbox", { name: /^Key/ }).fill("4999");
  await mistake("id: this field is missing");
  await page.getByLabel(/^Value/).fill('{"id": 5}');
  await waitForText(page, /^This writes /);
  await page.getByRole("button", { name: "Write" }).click();
  await waitForText(page, "Written to partition 0");
  assert.deepEqual(
    server.cluster.written.map(({ key, value }) => [key, value]),
    [
      [
        { formatted: { text: "4999", format: "long" } },
        { registered: { json: '{"id": 5}', subject: "orders-value", message_type: null } },
      ],
    ],
  );
  assertNoErrors();
});

test("empties a topic after the effect was shown", async (t) => {
  const server = await open(t, page, "healthy", "topics/orders");
  await page.getByText("Actions").click();
  await page.getByRole("link", { name: "Delete records …" }).click();
  await page.getByText("records before an offset").click();
  await page.getByLabel("First offset to keep").fill("100");
  await waitForText(page, "This deletes 1,200 records in 12 partitions");
  await page.getByText("all records: the topic becomes empty").click();
  await waitForText(page, "Enter the topic's name first");
  assert.ok(server.cluster.topics.get("orders").partitions.every(({ start }) => start === 0));
  await page.getByLabel("Enter the topic's name to confirm").fill("orders");
  await page.getByRole("button", { name: /^Delete [\d,]+ records$/ }).click();
  await waitForText(page, /records deleted\./);
  assert.ok(server.cluster.topics.get("orders").partitions.every(({ start }) => start > 0));
  assertNoErrors();
});

test("a read-only console shows why it refuses changes", async (t) => {
  await open(t, page, "read-only", "topics/orders/delete-records");
  await page.getByText("all records: the topic becomes empty").click();
  await waitForText(page, "This console is read-only");
  assert.ok(await page.getByRole("button", { name: /^Delete/ }).isDisabled());
  assertNoErrors();
});
