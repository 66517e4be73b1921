// Renders every page with every mock cluster, without a browser, and checks the text for missing values.

import assert from "node:assert/strict";
import { test } from "node:test";
import { loadSession } from "../../crates/tools/console/web/js/session.js";
import { Page } from "../../crates/tools/console/web/js/page.js";
import { PAGES } from "../../crates/tools/console/web/js/pages.js";
import { find, parse } from "../../crates/tools/console/web/js/route.js";
import { HOSTILE } from "./mock/cluster.js";
import { startMock, SCENES } from "./mock/server.js";

// The browser APIs that the pages use.
Object.assign(globalThis, {
  matchMedia: () => ({ matches: true }),
  document: { hidden: false, querySelector: () => null },
  window: { scrollY: 0 },
  EventSource: class {
    addEventListener() {}
    close() {}
  },
});
const request = globalThis.fetch;

const GENERAL = [
  "",
  "brokers/1",
  "brokers/5",
  "brokers/1/settings",
  "brokers/1/move?all=true",
  "brokers/99",
  "topics",
  "topics?search=nothing",
  "new-topic",
  "restore",
  "restore/orders/b2",
  "restore?topic=orders",
  "groups",
  "clients",
  "clients?search=nothing",
  "transactions",
  "transactions?search=nothing",
  "moves",
  "mirrors",
  "mirrors?search=nothing",
  "mirrors/standby",
  "mirrors/gone",
  "schemas",
  "schemas?deleted=true&search=nothing",
  "schemas?id=17",
  "new-schema",
  "connect",
  "connect?failed=true",
  "new-connector",
  "access",
  "access/rights",
  "access/quotas",
];
const OF_A_TOPIC = [
  "",
  "?live=true",
  "?time=99999999999999999999&order=oldest",
  "?filter=total > 100&message=0:1017",
  "?filter=total >",
  "?isolation=read_committed",
  "?start=range&since=1&until=x",
  "?message=nonsense",
  "/messages/0/1000",
  "/messages/0/1004",
  "/messages/0/1019",
  "/partitions",
  "/groups",
  "/settings",
  "/produce",
  "/produce?from=0:1000",
  "/produce?from=0:1004",
  "/delete-records",
  "/delete",
];
const OF_A_GROUP = ["", "/reset", "/redrive"];
const OF_A_SUBJECT = ["", "?version=1", "?with=none", "/new", "/delete", "/delete?permanent=true"];
const OF_A_CONNECTOR = ["", "/settings"];

const addresses = (topics, groups, connectors) => [
  ...GENERAL,
  ...topics.flatMap((topic) => OF_A_TOPIC.map((more) => `topics/${encodeURIComponent(topic)}${more}`)),
  ...groups.flatMap((group) => OF_A_GROUP.map((more) => `groups/${encodeURIComponent(group)}${more}`)),
  ...topics.flatMap((topic) => OF_A_SUBJECT.map((more) => `schemas/${encodeURIComponent(`${topic}-value`)}${more}`)),
  ...connectors.flatMap((name) => OF_A_CONNECTOR.map((more) => `connect/main/${encodeURIComponent(name)}${more}`)),
];

/** All text and attributes of a page description. */
function textOf(part) {
  if (Array.isArray(part)) return part.map(textOf).join(" ");
  if (part === null || part === undefined || part === false) return "";
  if (part.tag === undefined) return String(part);
  const attributes = Object.values(part.attributes).filter((value) => ["string", "number"].includes(typeof value));
  return `${attributes.join(" ")} ${textOf(part.children)}`;
}

async function describe(address) {
  const route = parse(address);
  const { page: definition, parameters } = find(PAGES, route.path);
  const page = new Page(definition, { ...route, parameters }, () => definition.view(page));
  await page.start();
  const text = textOf(definition.view(page));
  const title = definition.title(page);
  page.leave();
  return `${title} ${text}`;
}

for (const scene of Object.keys(SCENES).filter((scene) => !["many", "login", "sign-on"].includes(scene))) {
  test(`every page: ${scene}`, async (t) => {
    const server = await startMock(scene);
    t.after(() => server.close());
    globalThis.fetch = (url, options) => request(server.url + url, options);
    await loadSession();
    const names = scene === "hostile" ? HOSTILE : null;
    for (const address of addresses(
      names ?? ["orders", "gone"],
      names ?? ["billing", "warehouse", "gone"],
      names ?? ["orders-to-files", "gone"],
    )) {
      const text = await describe(address);
      assert.ok(text.length > 20, `${address}: ${text}`);
      assert.doesNotMatch(text, /undefined|NaN|\[object/, address);
    }
  });
}

test("the preview of dead letters shows their effect, and those that cannot be sent", async (t) => {
  const server = await startMock("healthy");
  t.after(() => server.close());
  globalThis.fetch = (url, options) => request(server.url + url, options);
  await loadSession();
  server.cluster.groups.get("warehouse").deadLetters = { records: 12, deleted: 1 };
  const route = parse("groups/warehouse/redrive");
  const { page: definition, parameters } = find(PAGES, route.path);
  const text = await new Promise((resolve) => {
    const page = new Page(definition, { ...route, parameters }, () => {
      const shown = textOf(definition.view(page));
      if (!page.state.preview.pending) resolve(shown);
    });
    page.start();
  });
  assert.match(text, /All other consumers of orders get these records again/);
  assert.match(text, /1 dead letter cannot be sent back/);
  assert.match(text, /Send 12 records back .*Some dead letters cannot be sent back/);
});

test("the pages say what the trash keeps, or why there is none", async (t) => {
  const server = await startMock("healthy");
  t.after(() => server.close());
  globalThis.fetch = (url, options) => request(server.url + url, options);
  await loadSession();
  server.cluster.hasBackup = false;
  for (const [state, address, expected] of [
    [undefined, "restore", /refunds-2025.*orders.*incomplete.*has no backup/],
    [undefined, "restore/orders/b2", /lacks offsets 0 to 99.*orders-restored/],
    [undefined, "restore/orders/gone", /no such entry/],
    [undefined, "topics/orders/delete", /This deletes.*for up to 1 day/],
    [undefined, "topics/orders/delete-records", /for up to 1 day/],
    ["forbidden", "restore", /ALTER on the cluster/],
    ["below_level", "restore", /feature level 10/],
    ["below_level", "topics/orders/delete", /permanently.*feature level 10/],
    ["lacks_room", "topics/orders/delete", /too full/],
    ["unsupported", "topics/orders/delete", /permanently(?!.*trash)/],
  ]) {
    server.cluster.trashState = state;
    assert.match(await describe(address), expected);
  }
});
