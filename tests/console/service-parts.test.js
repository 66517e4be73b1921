// Tests the comparison of schemas and the settings of connectors without a browser.

import assert from "node:assert/strict";
import { test } from "node:test";
import { shortError } from "../../crates/tools/console/web/js/connector-state.js";
import { changedSettings, parseSettings } from "../../crates/tools/console/web/js/connector-fields.js";
import { compareLines, isChanged, withContext } from "../../crates/tools/console/web/js/line-diff.js";
import { parseReferences, syntaxError } from "../../crates/tools/console/web/js/pages/new-schema.js";
import { changedFields, fieldsOf } from "../../crates/tools/console/web/js/schema-fields.js";

/** Compares two texts with one letter per line. A dash stands for a missing line. */
const compared = (before, after) =>
  compareLines([...before], [...after])
    .map((row) => `${row.before?.text ?? "-"}${row.after?.text ?? "-"}`)
    .join(" ");

test("lines are compared side by side", () => {
  assert.equal(compared("abc", "abc"), "aa bb cc");
  assert.equal(compared("abc", "axc"), "aa bx cc");
  assert.equal(compared("abcd", "ad"), "aa b- c- dd");
  assert.equal(compared("xaybz", "aqb"), "x- aa yq bb z-");
  assert.equal(compared("", "a"), "-a");
});

test("a comparison of large texts ends", () => {
  const [before, after] = ["old", "new"].map((word) => Array.from({ length: 20_000 }, (_, i) => `${word} ${i}`));
  const rows = compareLines(["same", ...before], ["same", ...after]);
  assert.deepEqual([rows.length, rows.filter(isChanged).length], [20_001, 20_000]);
});

test("long unchanged parts are hidden", () => {
  const lines = (changed) => [..."aaaaaaaaaa", changed, ..."bbbbbbbbbb"];
  const rows = withContext(compareLines(lines("x"), lines("y")));
  assert.deepEqual(
    rows.map((row) => row.hidden ?? row.after.text),
    [7, "a", "a", "a", "y", "b", "b", "b", 7],
  );
});

const record = (...fields) => JSON.stringify({ type: "record", name: "Order", fields });

test("changes of a schema are listed by field", () => {
  const customer = (age) => ({
    name: "customer",
    type: { type: "record", name: "C", fields: [{ name: "age", type: age }] },
  });
  assert.deepEqual(
    changedFields(
      "avro",
      record({ name: "id", type: "int" }, customer("int")),
      record(customer(["null", "long"]), { name: "tags", type: { type: "array", items: "string" }, default: [] }),
    ),
    [
      { kind: "changed", field: "customer.age", before: "int", after: "null or long" },
      { kind: "added", field: "tags", before: null, after: "array of string, default []" },
      { kind: "removed", field: "id", before: "int", after: null },
    ],
  );
  const proto =
    "message Order { // {\n repeated string tags = 2 [deprecated = true]; oneof how { Card card = 4; } enum S { NEW = 0; } }";
  assert.deepEqual(
    [...fieldsOf("protobuf", proto)],
    [
      ["Order.tags", "repeated string = 2"],
      ["Order.card", "Card = 4"],
      ["Order.S.NEW", "= 0"],
    ],
  );
  const json =
    '{"required": ["a"], "properties": {"a": {"type": "string"}, "b": {"properties": {"c": {"enum": [1]}}}}}';
  assert.deepEqual(
    [...fieldsOf("json", json)],
    [
      ["a", "string, required"],
      ["b", "any type"],
      ["b.c", "enum (1)"],
    ],
  );
});

test("invalid schemas have no fields", () => {
  for (const text of ["{", "null", '{"fields": 3}', '{"properties": {"a": null}}', "[".repeat(100_000)])
    for (const type of ["avro", "json", "protobuf"]) assert.equal(fieldsOf(type, text).size, 0, text.slice(0, 30));
  assert.equal(fieldsOf("protobuf", "/*".repeat(500_000)).size, 0, "an unfinished comment takes no longer than others");
  assert.match(syntaxError('{\n  "a" 1\n}'), /^Line 2: /);
  assert.equal(syntaxError("{}"), null);
});

test("references are read from lines", () => {
  const money = { name: "shop/money.proto", subject: "a:b", version: 2 };
  assert.deepEqual(parseReferences("shop/money.proto = a:b:2\n\n"), [money]);
  assert.deepEqual(parseReferences(""), []);
  assert.equal(parseReferences("money"), null);
});

test("settings are read from JSON and properties", () => {
  assert.deepEqual(parseSettings('{"name": "a", "config": {"topics": "b"}}'), { topics: "b", name: "a" });
  assert.deepEqual(parseSettings("# comment\ntopics = a,b\nurl=http://a?b=c"), { topics: "a,b", url: "http://a?b=c" });
  for (const text of ["", "[1]", "hello"]) assert.equal(parseSettings(text), null, text);
});

test("numbers in settings and schemas keep their digits", () => {
  const settings = parseSettings('{"max": 9223372036854775807, "rate": 19.90, "a 1": "2"}');
  assert.deepEqual(settings, { max: "9223372036854775807", rate: "19.90", "a 1": "2" });
  assert.equal(parseSettings("{1: 2}"), null);
  const avro = (initial) => `{"type": "record", "fields": [{"name": "id", "type": "long", "default": ${initial}}]}`;
  assert.deepEqual(changedFields("avro", avro("9007199254740992"), avro("9007199254740993")), [
    { kind: "changed", field: "id", before: "long, default 9007199254740992", after: "long, default 9007199254740993" },
  ]);
  assert.equal(fieldsOf("json", '{"properties": {"a": {"enum": [-1.50, "1", [2]]}}}').get("a"), 'enum (-1.50, "1", [2])');
});

test("only changed settings are sent", () => {
  const config = [
    { key: "topics", value: "a", secret: false },
    { key: "password", value: "***", secret: true },
    { key: "file", value: "/tmp", secret: false },
  ];
  const form = { "setting topics": "a", "setting password": "", "setting file": "", "setting new": "1", other: "x" };
  assert.deepEqual(changedSettings({ state: { form } }, config), { set: { new: "1" }, remove: ["file"] });
});

test("errors are shown without the package of their class", () => {
  assert.equal(shortError("java.net.ConnectException: refused"), "ConnectException: refused");
  assert.equal(shortError("orders: refused"), "orders: refused");
});
