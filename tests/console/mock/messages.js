// Records of the mock topics, generated from their offsets, in all formats that the console shows.

import { RequestError } from "./request-error.js";
import { fraction, HOSTILE } from "./cluster.js";

const content = (format, text, more = {}) => ({
  format,
  text,
  size: format === "hex" ? text.length / 2 : Buffer.byteLength(text),
  cut: false,
  masked: false,
  schema_id: null,
  schema: null,
  problem: null,
  ...more,
});

const PEOPLE = ["alice", "bob", "carol", "dave", "erin"];

function order(topic, partition, offset) {
  const chance = fraction(`${topic}${partition}:${offset}`);
  return {
    id: 9007199254740993n + BigInt(offset),
    customer: PEOPLE[Math.floor(chance * 5)],
    total: Number((chance * 250).toFixed(2)),
    currency: "EUR",
    items: [{ sku: `A-${Math.floor(chance * 900) + 100}`, count: 1 + (offset % 3) }],
    paid: chance > 0.2,
    note: null,
  };
}

/** JSON with large integers, as producers in other languages write it. */
const written = (value) =>
  JSON.stringify(value, (_, part) => (typeof part === "bigint" ? `#${part}#` : part)).replace(/"#(\d+)#"/g, "$1");

function timeOf(cluster, topic, partition, offset) {
  const { rate, base } = cluster.topics.get(topic).partitions[partition];
  return Math.round(cluster.started + ((offset - base) / rate) * 1000);
}

function outcome(cluster, topic, partition, offset) {
  if (topic !== "payments") return null;
  if (offset >= cluster.lastStable(topic, partition)) return "open";
  return offset % 10 === 0 ? "aborted" : "committed";
}

export function message(cluster, topic, partition, offset, whole = false) {
  const made = {
    partition,
    offset,
    time: timeOf(cluster, topic, partition, offset),
    time_of: "create",
    transaction: outcome(cluster, topic, partition, offset),
    headers: [],
    headers_total: 0,
    size: 160,
  };
  const hostile = HOSTILE[offset % HOSTILE.length];
  if (HOSTILE.includes(topic))
    return {
      ...made,
      key: content("text", hostile),
      value: content("text", `${hostile} `.repeat(3)),
      headers: [{ name: hostile, value: content("text", hostile) }],
    };
  if (offset % 23 === 5) return { ...made, key: content("text", PEOPLE[offset % 5]), value: null };
  if (offset % 23 === 7)
    return { ...made, key: content("long", "4999", { size: 8 }), value: content("messagepack", '{"city":"Oslo"}', { size: 11 }) };
  if (offset % 23 === 9) return { ...made, key: null, value: content("hex", "00ff10deadbeef0a7b22610022".repeat(4)) };
  if (offset % 23 === 13) return { ...made, key: null, value: content("text", "2 of 3 checks passed\nretry in 5 s") };
  if (offset % 23 === 15) {
    const [text, type] = [written(order(topic, partition, offset)), offset % 2 ? "avro" : "protobuf"];
    const value = content(type, text, { schema_id: 17, schema: { type, name: "shop.Order" }, size: 58 });
    return {
      ...made,
      key: content("hex", "000000000906616e6e", { schema_id: 9, problem: "schema 9: the registry did not respond" }),
      value,
    };
  }
  if (offset % 23 === 17) {
    const long = written({ log: Array.from({ length: 200 }, (_, i) => ({ step: i, state: "done" })) });
    return {
      ...made,
      key: content("text", "job-7"),
      value: whole ? content("json", long) : content("json", long.slice(0, 2048), { size: long.length, cut: true }),
    };
  }
  const headers = [
    { name: "trace-id", value: content("text", fraction(String(offset)).toString(16).slice(2, 14)) },
    { name: "source", value: content("text", "web") },
  ];
  return {
    ...made,
    headers,
    headers_total: headers.length,
    key: content("text", topic === "payments" ? `PAY-2026-${offset}-EU` : PEOPLE[offset % 5]),
    value: content("json", written(order(topic, partition, offset))),
  };
}

function matches(message, search, where) {
  const texts = {
    key: [message.key?.text],
    value: [message.value?.text],
    header: message.headers.flatMap((header) => [header.name, header.value?.text]),
  };
  const all = where === "any" ? Object.values(texts).flat() : texts[where];
  return all.some((text) => text?.toLowerCase().includes(search.toLowerCase()));
}

/** Understands a single comparison with a field of the value, such as `total > 100`. */
function fieldFilter(text) {
  const [, field, operator, operand] = /^\s*([\w.]+)\s*(=|>|<)\s*(\S.*)$/.exec(text) ?? [];
  if (!field) {
    const position = text.trimEnd().length;
    throw new RequestError(400, "bad_request", 'expected a number or a "text"', null, { field: "filter", position });
  }
  const wanted = JSON.parse(operand);
  const holds = { "=": (value) => value === wanted, ">": (value) => value > wanted, "<": (value) => value < wanted };
  return (message) => {
    const value = message.value?.format === "json" && !message.value.cut ? JSON.parse(message.value.text) : {};
    return holds[operator](field.split(".").reduce((inner, name) => inner?.[name], value));
  };
}

const SCANNED_AT_ONCE = 3000;

/** GET api/topics/…/messages */
export function messages(cluster, topic, query) {
  const [limit, where] = [Number(query.limit ?? 50), query.in ?? "any"];
  const wanted = query.partitions?.split(",").map(Number);
  const partitions = cluster.topics
    .get(topic)
    .partitions.map(({ partition }) => partition)
    .filter((partition) => wanted?.includes(partition) ?? true);
  const oldest = query.order === "oldest";
  const passes = query.filter ? fieldFilter(query.filter) : () => true;
  const isInTime = ({ time }) => time >= Number(query.since ?? 0) && time < Number(query.until ?? Infinity);
  const begin = (partition) => {
    const { base, rate } = cluster.topics.get(topic).partitions[partition];
    if (query.offset !== undefined) return Number(query.offset);
    const time = query.time ?? (oldest ? query.since : query.until);
    if (time !== undefined) return Math.max(0, Math.ceil(base + ((Number(time) - cluster.started) / 1000) * rate));
    return oldest ? 0 : cluster.end(topic, partition) - 1;
  };
  const next = new Map(
    query.cursor
      ? query.cursor.split(",").map((part) => part.split(":").map(Number))
      : partitions.map((partition) => [partition, begin(partition)]),
  );
  const found = [];
  let scanned = 0;
  const isLeft = ([partition, offset]) => (oldest ? offset < cluster.end(topic, partition) : offset >= 0);
  while (found.length < limit && scanned < SCANNED_AT_ONCE) {
    const left = [...next].filter(isLeft);
    if (left.length === 0) break;
    const candidates = left.map(([partition, offset]) => ({
      partition,
      offset,
      time: timeOf(cluster, topic, partition, offset),
    }));
    const first = candidates.reduce((best, candidate) =>
      (oldest ? candidate.time < best.time : candidate.time > best.time) ? candidate : best,
    );
    const chosen = message(cluster, topic, first.partition, first.offset);
    next.set(chosen.partition, chosen.offset + (oldest ? 1 : -1));
    scanned += 1;
    const isWanted = isInTime(chosen) && passes(chosen) && (!query.search || matches(chosen, query.search, where));
    const isHidden = query.isolation === "read_committed" && ["aborted", "open"].includes(chosen.transaction);
    if (isWanted && !isHidden) found.push(chosen);
  }
  const end = [...next].filter(isLeft).length === 0;
  return {
    messages: found,
    cursor: end ? null : [...next].map((part) => part.join(":")).join(","),
    end,
    unavailable: partitions.filter(
      (partition) => cluster.inSync(cluster.topics.get(topic).partitions[partition]).length === 0,
    ),
    scanned: { records: scanned, bytes: scanned * 160 },
  };
}
