// Tests modules that need no browser.

import assert from "node:assert/strict";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { bytes, duration, fieldTime, shortTime, time, zone } from "../../crates/tools/console/web/js/format.js";
import { formatJson } from "../../crates/tools/console/web/js/json.js";
import {
  draftOf,
  headerLines,
  headersOf,
  jsonMistake,
  payloadOf,
} from "../../crates/tools/console/web/js/new-message.js";
import { part } from "../../crates/tools/console/web/js/notice.js";
import { partitionNumbers } from "../../crates/tools/console/web/js/numbers.js";
import { fieldText, filteredFields } from "../../crates/tools/console/web/js/filtered-fields.js";
import { Page } from "../../crates/tools/console/web/js/page.js";
import { address, find, parse } from "../../crates/tools/console/web/js/route.js";
import { csv, json, visible } from "../../crates/tools/console/web/js/text.js";
import { settingValue } from "../../crates/tools/console/web/js/units.js";
import { HOSTILE } from "./mock/cluster.js";

const WEB = fileURLToPath(new URL("../../crates/tools/console/web/", import.meta.url));

test("all files are smaller than 300 kB compressed", () => {
  const files = readdirSync(WEB, { recursive: true })
    .map((name) => join(WEB, name))
    .filter((file) => statSync(file).isFile());
  const size = files.reduce((sum, file) => sum + gzipSync(readFileSync(file)).length, 0);
  assert.ok(files.length > 20 && size < 300_000, `${size} bytes`);
});

test("addresses can contain any name", () => {
  for (const name of [...HOSTILE, ""]) {
    const route = parse(address(["groups", name, "reset"], { search: name }));
    assert.deepEqual(route.path, ["groups", name, "reset"]);
    assert.equal(route.query.search ?? "", name);
    assert.deepEqual(find([["groups/:group/reset", "page"]], route.path).parameters, { group: name });
  }
  assert.deepEqual(parse("").path, []);
  assert.deepEqual(parse("#/topics/%E0%A4%A").path, ["topics", "%E0%A4%A"], "invalid escapes stay unchanged");
});

test("invisible characters are replaced by their code points", () => {
  assert.equal(visible("a\u001b[31m\u202eb\tc\n"), "a‹U+001B›[31m‹U+202E›b\tc\n");
  assert.equal(json("\u001b\u202e", 0), '"\\u001b\\u202e"');
});

test("formulas in CSV cells are escaped", () => {
  assert.equal(csv([["=1+1", "@a", " -2", 'a"b', -2, null]]), '"\'=1+1","\'@a","\' -2","a""b",-2,""\r\n');
});

test("JSON is formatted without changing its values", () => {
  const text = (source) =>
    formatJson(source)
      .map(([, piece]) => piece)
      .join("");
  assert.equal(
    text('{"id":90071992547409931,"a":[],"b":{"c":[1.0,"x,\\"{y"]}}'),
    '{\n  "id": 90071992547409931,\n  "a": [],\n  "b": {\n    "c": [\n      1.0,\n      "x,\\"{y"\n    ]\n  }\n}',
  );
  assert.equal(text('{"cut":"in the mid'), '{\n  "cut": "in the mid', "truncated JSON is supported");
  assert.equal(text('"in an escape\\'), '"in an escape\\');
  assert.equal(text(`"${"\\n".repeat(500_000)}`).length, 1_000_001);
  assert.ok(text("[".repeat(50_000)).length < 5_000_000, "the indentation is limited");
});

test("lists of partitions", () => {
  assert.deepEqual(partitionNumbers("3-5, 0,4"), [0, 3, 4, 5]);
  for (const text of ["", "a", "5-3", "-1", "0-999999999"]) assert.equal(partitionNumbers(text), null, text);
});

test("sizes and times", () => {
  assert.deepEqual([0, 999, 1000, 1024 ** 3, null].map(bytes), ["0 B", "999 B", "0.977 KiB", "1 GiB", "–"]);
  assert.deepEqual([5, 90_000, 604_800_000].map(duration), ["5 ms", "2 min", "7 days"]);
  const now = new Date(2026, 2, 1, 14, 5, 9).getTime();
  assert.deepEqual([fieldTime(now), time(now)], ["2026-03-01T14:05:09", "2026-03-01 14:05:09.000"]);
  assert.deepEqual([fieldTime(1e99), time(-1)], ["", "–"], "URLs and records can contain any number");
});

test("times name their zone", () => {
  assert.match(zone(0), /^UTC([+−]\d{1,2}(:\d\d)?)?$/);
  assert.equal(zone(NaN), "UTC");
  assert.match(shortTime(Date.now()), /^\d\d:\d\d:\d\d\.\d{3}$/);
  assert.equal(shortTime(new Date(2001, 2, 3, 4, 5, 6).getTime()), "2001-03-03 04:05:06");
  assert.equal(shortTime(null), "–");
});

const content = (format, text, more = {}) => ({ format, text, cut: false, schema_id: null, schema: null, ...more });
const SUBJECTS = [{ subject: "orders-value", part: "value", version: 3, id: 17, type: "avro" }];

test("messages to send again keep unchanged parts", () => {
  const sent = (content, changes, selected) => {
    const draft = draftOf("value", content, selected, SUBJECTS);
    return payloadOf({ ...draft, ...changes }, draft);
  };
  const order = content("avro", '{"id":1}', { schema_id: 17, schema: { type: "avro", name: "Order" } });
  assert.equal(sent(order, {}), "original");
  assert.deepEqual(sent(order, { text: "{}" }), {
    registered: { json: "{}", subject: "orders-value", message_type: null },
  });
  assert.deepEqual(sent(content("long", "5"), { text: "6" }), { formatted: { text: "6", format: "long" } });
  assert.deepEqual(sent(content("hex", "00ff"), { text: "0x01" }), { formatted: { text: "0x01", format: "hex" } });
  assert.deepEqual(sent(content("json", "{}"), { text: "[]" }), { text: "[]" });
  assert.deepEqual(sent(content("avro", "{}"), { text: "1" }, "avro:12"), { formatted: { text: "1", format: "avro:12" } });
  // These cannot be encoded again without a loss.
  for (const fixed of [
    content("messagepack", "{}"),
    content("text", "a", { cut: true }),
    content("text", "a\ufffd"),
    content("json", '{"card":"***"}', { masked: true }),
    content("hidden", ""),
  ])
    assert.equal(sent(fixed, { text: "changed" }), "original");
  assert.equal(draftOf("value", undefined, undefined, SUBJECTS).format, "subject:orders-value");
  assert.equal(draftOf("key", undefined, undefined, SUBJECTS).format, "text");
});

test("headers are lines of text", () => {
  const headers = [
    { name: "a", value: content("text", "b: c") },
    { name: "empty", value: null },
  ];
  const lines = headerLines(headers, 2);
  assert.deepEqual(headersOf(lines), [
    { name: "a", value: { text: "b: c" } },
    { name: "empty", value: null },
  ]);
  assert.equal(headerLines(headers, 3), null, "not all headers are known");
  assert.equal(headerLines([{ name: "a", value: content("hex", "00") }], 1), null);
});

test("mistakes in JSON are found", () => {
  assert.deepEqual(['{"a": 1}', "text", "", "5"].map(jsonMistake), [null, null, null, null]);
  assert.ok(jsonMistake('{"a": }').length > 10);
});

test("settings accept units", () => {
  const read = (key, ...texts) => texts.map((text) => settingValue(key, text));
  assert.deepEqual(read("retention.ms", "7d", " 1.5 h", "2 minutes", "250", "-1", "soon"), [
    "604800000",
    "5400000",
    "120000",
    "250",
    "-1",
    "soon",
  ]);
  assert.deepEqual(read("retention.bytes", "10 MiB", "1k", "-1"), ["10485760", "1024", "-1"]);
  assert.deepEqual(read("cleanup.policy", "7d"), ["7d"]);
});

const textOf = (part) =>
  Array.isArray(part) ? part.map(textOf).join("") : part?.tag ? textOf(part.children) : String(part);

/** The notices of a page that shows the parts `cluster` and `brokers`, after requests have failed in this order. */
function noticesAfter(failed, data) {
  const page = Object.assign(new Page({}, {}, () => {}), { data });
  const view = () => ["cluster", "brokers"].map((name) => part(page, name, () => null));
  view();
  for (const name of failed) page.failures[name] = { kind: "unreachable", message: "connection refused" };
  return view().flat().filter(Boolean).map(textOf);
}

test("old data has a notice, whichever request fails first", () => {
  for (const failed of [
    ["traffic", "cluster", "brokers"],
    ["cluster", "brokers"],
    ["brokers", "cluster"],
  ]) {
    for (const data of [{ cluster: {} }, { brokers: {} }, { cluster: {}, brokers: {} }]) {
      const notices = noticesAfter(failed, data);
      assert.equal(notices.length, 1);
      assert.match(notices[0], /The data below may be outdated/);
    }
  }
});

test("an error is shown once, even if a part without notices fails first", () => {
  const notices = noticesAfter(["traffic", "brokers", "cluster"], {});
  assert.equal(notices.length, 1);
  assert.match(notices[0], /^The cluster is unreachable/);
});

test("the fields of a filter are found in a message", () => {
  const value = content("json", '{"id":9007199254740993,"a b":null,"items":[{"n":1},{"n":[2]}],"key":{"x":true}}');
  const message = { key: content("text", "ann"), value, headers: [{ name: "a.b", value: content("text", "web") }] };
  const texts = (filter, of = message) => filteredFields(filter).map((field) => fieldText(field, of));
  assert.deepEqual(texts('id>1 and (id<"x = y" or not items.n CONTAINS 2)'), ["9007199254740993", "1, 2"]);
  assert.deepEqual(texts("'a b' != 1 && !header.a.b = web || value.key <> 1"), ["null", "web", "{…}"]);
  assert.deepEqual(texts("key = ann and key.id = 1 and constructor = null"), ["", ""]);
  assert.deepEqual(texts("id = 1", { value: content("json", '{"id":', { cut: true }) }), ["…"]);
  assert.deepEqual(texts("id = null", { value: null }), [""]);
});

test("only a failure of the main part slows down the refresh of a page", async () => {
  const failedLoads = async (failing) => {
    const answer = (part) => (part === failing ? Promise.reject({ kind: "unsupported" }) : {});
    const page = new Page({ load: () => ({ main: answer("main"), other: answer("other") }) }, {}, () => {});
    await page.load();
    return page.failedLoads;
  };
  assert.deepEqual([await failedLoads("main"), await failedLoads("other")], [1, 0]);
});
