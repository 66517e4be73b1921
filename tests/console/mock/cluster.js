// A mock cluster with the brokers, topics and groups that the API returns. Offsets grow over time.

import { makeConnectors } from "./connectors.js";
import { makeRegistry } from "./schemas.js";

const GIB = 1024 ** 3;

/** A deterministic number between 0 and 1 for a text. */
export function fraction(text) {
  let hash = 2166136261;
  for (const character of text) hash = Math.imul(hash ^ character.codePointAt(0), 16777619);
  return ((hash ^ (hash >>> 15)) >>> 0) / 2 ** 32;
}

const NAMES = [
  "orders",
  "payments",
  "page-views",
  "customers",
  "inventory",
  "shipments",
  "returns",
  "audit",
  "emails",
  "search-index",
  "fraud-scores",
  "prices",
];

/** Malicious names for topics, groups and users. */
export const HOSTILE = [
  "<img src=x onerror=\"document.title='harmed'\">",
  "<script>document.title='harmed'</script>",
  "javascript:alert(1)",
  "\u001b[31mred\u001b[0m\u0007",
  "invoice\u202egnp.exe",
  "=cmd|' /C calc'!A0",
  "__proto__",
  "constructor",
  "a/b?c#d%2e%2e",
  "line\nfeed\ttab",
  "\u200b\u200b",
  "&lt;b&gt;",
  "x".repeat(249),
  "मुंबई-日本-🌊",
  "..",
];

/** `down` are the ids of failed brokers, `topics` is the number of topics, and `hostile` uses malicious names. */
export class Cluster {
  constructor({ brokers = 3, down = [], topics = NAMES.length, hostile = false, mirrors = false } = {}) {
    this.started = Date.now();
    this.ahead = 0;
    /** The age of cached data, in milliseconds. */
    this.cacheAge = 0;
    this.down = down;
    this.cordoned = new Set();
    this.brokerIds = Array.from({ length: brokers }, (_, i) => i + 1);
    const names = hostile
      ? HOSTILE
      : Array.from({ length: topics }, (_, i) => NAMES[i] ?? `events-${String(i).padStart(5, "0")}`);
    this.topics = new Map(
      names.map((name) => [name, this.makeTopic(name, name === "orders" ? 12 : 1 + Math.floor(fraction(name) * 9))]),
    );
    this.groups = new Map(
      (hostile ? HOSTILE.map((name) => this.makeGroup(name, names.slice(0, 2))) : this.usualGroups()).map((group) => [
        group.group,
        group,
      ]),
    );
    this.registry = makeRegistry(hostile);
    this.connectors = makeConnectors(hostile);
    this.hasMirrors = mirrors;
    this.moves = [];
    this.drains = [];
    this.users = ["alice", "billing", "warehouse", ...(hostile ? HOSTILE : [])].map((user) => ({
      user,
      mechanisms: ["SCRAM-SHA-512"],
    }));
    this.rules = [
      ["alice", "ALL", "TOPIC", "*"],
      ["billing", "READ", "TOPIC", "orders"],
      ["billing", "READ", "GROUP", "billing"],
      ["warehouse", "WRITE", "TOPIC", "inventory"],
    ].map(([user, operation, resource_type, resource_name]) => ({
      principal: `User:${user}`,
      permission: "ALLOW",
      operation,
      resource_type,
      resource_name,
      pattern_type: "LITERAL",
      host: "*",
    }));
    this.quotas = [
      {
        user: "billing",
        client_id: null,
        ip: null,
        limits: { producer_byte_rate: 10 * 1024 ** 2, request_percentage: 50 },
      },
      { user: "", client_id: null, ip: null, limits: { consumer_byte_rate: 50 * 1024 ** 2 } },
    ];
  }

  /** The time of the cluster, which tests can advance. */
  now() {
    return Date.now() + this.ahead;
  }

  seconds() {
    return (this.now() - this.started) / 1000;
  }

  makeTopic(name, partitions) {
    const list = Array.from({ length: partitions }, (_, partition) => {
      const first = Math.floor(fraction(name + partition) * this.brokerIds.length);
      const replicas = [0, 1, 2]
        .slice(0, Math.min(3, this.brokerIds.length))
        .map((i) => this.brokerIds[(first + i) % this.brokerIds.length]);
      return {
        partition,
        replicas,
        start: 0,
        base: 10_000 + Math.floor(fraction(`${name}:${partition}`) * 900_000),
        rate: 1 + Math.floor(fraction(`${partition} of ${name}`) * 90),
        bytes: Math.round(fraction(`${partition}${name}`) * 6 * GIB),
      };
    });
    return {
      name,
      internal: name.startsWith("__consumer"),
      partitions: list,
      configs: { "cleanup.policy": name === "customers" ? "compact" : "delete" },
    };
  }

  usualGroups() {
    const stuck = this.makeGroup("billing", ["orders", "payments"], { members: 3, behind: 400, stuck: 2 });
    const slow = this.makeGroup("search-indexer", ["page-views"], { members: 1, behind: 90_000, speed: 0.6 });
    const left = this.makeGroup("warehouse", ["inventory", "shipments"], { members: 0, behind: 12_000, speed: 0 });
    for (const position of left.positions) position.isNew = position.topic === "shipments" && position.partition > 0;
    return [
      stuck,
      slow,
      left,
      this.makeGroup("emails", ["emails"], { members: 2, behind: 0 }),
      this.makeGroup("fraud", ["payments"], { members: 2, behind: 0 }),
    ];
  }

  /** `speed` is the read rate relative to the write rate. `stuck` is a partition without progress. */
  makeGroup(group, topics, { members = 1, behind = 0, speed = 1, stuck = null } = {}) {
    const list = Array.from({ length: members }, (_, i) => ({
      member_id: `${group}-${i + 1}-6f9619ff`,
      instance_id: null,
      client_id: `${group}-${i + 1}`,
      host: `10.0.1.${20 + i}`,
    }));
    const known = topics.filter((topic) => this.topics.has(topic));
    const positions = known.flatMap((topic) =>
      this.topics.get(topic).partitions.map((partition) => ({
        topic,
        partition: partition.partition,
        behind: partition.partition === stuck ? 20_000 : behind,
        speed: partition.partition === stuck ? 0 : speed,
        moved: 0,
      })),
    );
    return { group, members: list, positions };
  }

  end(topic, partition) {
    const { base, rate } = this.topics.get(topic).partitions[partition];
    return base + Math.floor(rate * this.seconds());
  }

  /** The last records of the first partition of `payments` belong to an open transaction. */
  lastStable(topic, partition) {
    return this.end(topic, partition) - (topic === "payments" && partition === 0 ? 3 : 0);
  }

  inSync(partition) {
    return partition.replicas.filter((id) => !this.down.includes(id));
  }

  /** The offsets of a group, as GET api/group/partitions lists them. */
  positions(group) {
    return group.positions.map((position, i) => {
      const { base, rate } = this.topics.get(position.topic).partitions[position.partition];
      const offline = this.inSync(this.topics.get(position.topic).partitions[position.partition]).length === 0;
      const end = this.end(position.topic, position.partition);
      const reached = Math.max(base - position.behind, 0) + Math.floor(rate * this.seconds() * position.speed);
      const committed = position.fixed ?? (position.isNew ? null : Math.min(reached, end));
      const member = group.members[i % group.members.length] ?? null;
      return {
        topic: position.topic,
        partition: position.partition,
        committed_offset: committed,
        end_offset: offline ? null : end,
        lag: offline || committed === null ? null : end - committed,
        uncommitted_records: offline || committed !== null ? null : end,
        member_id: member?.member_id ?? null,
        client_id: member?.client_id ?? null,
        host: member?.host ?? null,
      };
    });
  }

  brokers() {
    return this.brokerIds.map((id) => {
      const replicas = this.replicasOn(id);
      const bytes = replicas.reduce((sum, replica) => sum + (replica.bytes ?? 0), 0);
      const up = !this.down.includes(id);
      const total = id === 3 ? bytes / 0.93 : Math.max(bytes * (1.6 + fraction(`disk ${id}`)), GIB);
      return {
        id,
        host: `kafka-${id}.example`,
        port: 9092,
        rack: "abc"[id % 3],
        state: up ? "up" : "fenced",
        leaders: replicas.filter((replica) => replica.leader).length,
        replicas: replicas.length,
        out_of_sync: up ? 0 : replicas.length,
        bytes,
        cordoned: this.cordoned.has(id),
        disks_error: up ? null : "the broker does not respond",
        disks: up
          ? [
              {
                path: "/var/lib/strom",
                error: null,
                cordoned: false,
                replicas: replicas.length,
                bytes,
                total_bytes: Math.round(total),
                usable_bytes: Math.round(total - bytes),
              },
            ]
          : [],
      };
    });
  }

  replicasOn(id) {
    return [...this.topics.values()].flatMap((topic) =>
      topic.partitions
        .filter((partition) => partition.replicas.includes(id))
        .map((partition) => ({
          topic: topic.name,
          partition: partition.partition,
          leader: this.inSync(partition)[0] === id,
          in_sync: !this.down.includes(id),
          bytes: this.down.includes(id) ? null : partition.bytes,
        })),
    );
  }
}
