// POST requests of the mock server. Like the real one, it does a dry run without `execute`.

import { CONNECTOR_CHANGES } from "./connectors.js";
import { RequestError } from "./request-error.js";
import { SCHEMA_CHANGES } from "./schemas.js";

export { RequestError };

const NEW_DRAIN = { error: null, running: true, needs_console: false };

export function change(cluster, path, body) {
  const route = path
    .map((part, i) => ((path[0] === "topics" || path[0] === "brokers") && i === 1 ? ":" : part))
    .join("/");
  const act = CHANGES[route];
  if (!act) throw new RequestError(404, "not_found", `no such route: ${path.join("/")}`);
  return act(cluster, body, path[1]);
}

const CHANGES = {
  ...SCHEMA_CHANGES,
  ...CONNECTOR_CHANGES,
  topics: createTopic,
  "topics/:/configs": (cluster, { set = {}, reset = [], execute }, name) => {
    const { configs } = cluster.topics.get(name);
    if (Object.values(set).includes("nonsense"))
      throw new RequestError(422, "refused", "Invalid value nonsense for configuration");
    if (execute) Object.assign(configs, set);
    if (execute) for (const key of reset) delete configs[key];
    return { executed: Boolean(execute) };
  },
  "topics/:/partitions": (cluster, { count, execute }, name) => {
    const topic = cluster.topics.get(name);
    if (execute) topic.partitions.push(...cluster.makeTopic(name, count).partitions.slice(topic.partitions.length));
    return { executed: Boolean(execute) };
  },
  "topics/:/delete": (cluster, _, name) => void cluster.topics.delete(name),
  "topics/:/messages": produce,
  "topics/:/delete-records": deleteRecords,
  "uploaded-schemas": (_, { files }) => {
    if (!/message|record/.test(files[0].text))
      throw new RequestError(400, "bad_request", "invalid schema: expected a message", null, { field: "schema" });
    return { id: "0123456789abcdef", message_types: ["shop.Order", "shop.Place"] };
  },
  "brokers/:/cordon": (cluster, { cordoned }, id) => void cluster.cordoned[cordoned ? "add" : "delete"](Number(id)),
  "group/reset": resetGroup,
  "group/redrive": redrive,
  "group/delete": (cluster, { group }) => void cluster.groups.delete(group),
  reassignments: reassign,
  "reassignments/cancel": (cluster, { partitions }) => {
    const before = cluster.moves.length;
    cluster.moves =
      partitions === null
        ? []
        : cluster.moves.filter(
            (move) => !partitions.some(({ topic, partition }) => topic === move.topic && partition === move.partition),
          );
    if (partitions === null) cluster.drains = [];
    return { cancelled: before - cluster.moves.length };
  },
  users: (cluster, { user }) =>
    void (
      cluster.users.some((known) => known.user === user) || cluster.users.push({ user, mechanisms: ["SCRAM-SHA-512"] })
    ),
  "users/delete": (cluster, { user }) => void (cluster.users = cluster.users.filter((known) => known.user !== user)),
  acls: (cluster, rule) => void cluster.rules.push(rule),
  "acls/delete": (cluster, rule) =>
    void (cluster.rules = cluster.rules.filter((known) => JSON.stringify(known) !== JSON.stringify(rule))),
  quotas: (cluster, quota) => {
    cluster.quotas = cluster.quotas.filter((known) => known.user !== quota.user || known.client_id !== quota.client_id);
    if (Object.values(quota.limits).some((value) => value !== null)) cluster.quotas.push(quota);
  },
};

/** Unlike other changes, this one is not a dry run by default. */
function produce(cluster, { partition, key, value, source, execute = true }, name) {
  if (!cluster.topics.has(name)) throw new RequestError(404, "not_found", `topic ${name} does not exist`);
  if (partition !== null && !cluster.topics.get(name).partitions[partition])
    throw new RequestError(404, "not_found", `${name} has no such partition`, null, { field: "partition" });
  if (key?.formatted?.format === "long" && !/^-?\d+$/.test(key.formatted.text))
    throw new RequestError(400, "bad_request", "expected a whole number with 64 bits", null, { field: "key" });
  if (value?.registered && !("id" in JSON.parse(value.registered.json)))
    throw new RequestError(400, "bad_request", "id: this field is missing", null, { field: "value" });
  if (execute) (cluster.written ??= []).push({ topic: name, key, value, source });
  const chosen = partition ?? (source?.topic === name && key === "original" ? source.partition : 0);
  return {
    executed: execute,
    partition: chosen,
    offset: execute ? cluster.end(name, chosen) - 1 : null,
    size: JSON.stringify([key, value]).length,
  };
}

function deleteRecords(cluster, { before, partitions, execute }, name) {
  const chosen = cluster.topics.get(name).partitions.filter(({ partition }) => partitions?.includes(partition) ?? true);
  const rows = chosen.map((partition) => {
    const end = cluster.end(name, partition.partition);
    const wanted = before === "end" ? end : (before.offset ?? Math.floor(end / 2));
    const newStart = Math.min(Math.max(wanted, partition.start), end);
    const row = { partition: partition.partition, start: partition.start, new_start: newStart, end, error: null };
    if (execute) partition.start = newStart;
    return row;
  });
  return { executed: Boolean(execute), partitions: rows };
}

function createTopic(cluster, { name, partitions, replicas, configs, execute }) {
  if (!/^[\w.-]+$/.test(name))
    throw new RequestError(
      422,
      "refused",
      `"${name}" is not a valid topic name`,
      "Use letters, digits, dots, dashes and underscores.",
    );
  if (cluster.topics.has(name)) throw new RequestError(409, "conflict", `topic ${name} exists already`);
  if (execute) cluster.topics.set(name, cluster.makeTopic(name, partitions ?? 3));
  const [source, time = new Date(cluster.now() - 5000).toISOString()] =
    configs?.["strom.restore.topic"]?.split("@") ?? [];
  return {
    executed: Boolean(execute),
    partitions: partitions ?? 3,
    replicas: replicas ?? 3,
    restored_from: source && `${source}@${time}`,
  };
}

/** A group's `deadLetters` are the numbers of letters that can and cannot be sent back. */
function redrive(cluster, { group: id, execute, skip_unsendable, until }) {
  const group = cluster.groups.get(id);
  if (!group) throw new RequestError(404, "not_found", `group ${id} has no dead-letter topic`);
  const { records, deleted } = group.deadLetters ?? { records: 12, deleted: 0 };
  if (execute && deleted > 0 && !skip_unsendable) throw new RequestError(409, "conflict", "cannot be sent back");
  if (execute) Object.assign(group, { deadLetters: { records: 0, deleted: 0 }, redrivenUntil: until });
  const message = "there is no copy, and the original record was deleted";
  const examples = [{ partition: 0, offset: 3 }];
  return {
    group: id,
    dead_letter_topic: `dlq.${id}`,
    executed: Boolean(execute),
    complete: true,
    records,
    topics: records > 0 ? [{ topic: "orders", records }] : [],
    duplicates: 0,
    expired: 0,
    unsendable: deleted > 0 ? [{ reason: "record_deleted", message, letters: deleted, examples }] : [],
    notes: records > 0 ? ["All other consumers of orders get these records again."] : [],
    until: { 0: records + deleted },
  };
}

function resetGroup(cluster, { group: id, topics, to, execute }) {
  const group = cluster.groups.get(id);
  const chosen = group.positions.filter(
    (position) =>
      (topics === null && !(position.isNew && to.shift !== undefined)) ||
      topics?.some(
        ({ topic, partitions }) =>
          topic === position.topic && (partitions === null || partitions.includes(position.partition)),
      ),
  );
  if (execute && group.members.length > 0) throw new RequestError(409, "conflict", `group ${id} has members`);
  const now = new Map(cluster.positions(group).map((row) => [`${row.topic}:${row.partition}`, row]));
  const partitions = chosen.map((position) => {
    const { committed_offset: committed, end_offset: end } = now.get(`${position.topic}:${position.partition}`);
    const { base, rate } = cluster.topics.get(position.topic).partitions[position.partition];
    const wanted =
      to === "earliest"
        ? 0
        : to === "latest"
          ? end
          : (to.offset ??
            (to.shift !== undefined
              ? committed + to.shift
              : Math.ceil(base + ((to.time - cluster.started) / 1000) * rate)));
    const after = Math.min(Math.max(wanted, 0), end);
    if (execute) position.fixed = after;
    return { topic: position.topic, partition: position.partition, before: committed, after, lag: end - after };
  });
  return { executed: Boolean(execute), partitions };
}

function reassign(cluster, { broker, partitions, to, execute }) {
  const up = cluster.brokerIds.filter((id) => id !== broker && !cluster.down.includes(id));
  const leaving = cluster
    .replicasOn(broker)
    .filter(
      (replica) =>
        partitions === null ||
        partitions.some((chosen) => chosen.topic === replica.topic && chosen.partition === replica.partition),
    );
  const [moves, stuck] = [[], []];
  leaving.forEach(({ topic, partition, bytes }, i) => {
    const from = cluster.topics.get(topic).partitions[partition].replicas;
    const free = up.filter((id) => !from.includes(id) && (to === null || id === to));
    if (free.length === 0)
      return stuck.push({
        topic,
        partition,
        reason: "every other broker has a replica already, is down or is cordoned",
      });
    moves.push({ topic, partition, from, to: from.map((id) => (id === broker ? free[i % free.length] : id)), bytes });
  });
  if (execute) {
    const began = cluster.now();
    cluster.moves.push(
      ...moves.map((move) => ({
        topic: move.topic,
        partition: move.partition,
        target: move.to,
        adding: move.to.filter((id) => !move.from.includes(id)),
        removing: [broker],
        bytes: move.bytes,
        began,
      })),
    );
    if (partitions === null)
      cluster.drains.push({ ...NEW_DRAIN, broker, total: leaving.length, left: moves.length, stuck });
  }
  return {
    executed: Boolean(execute),
    bytes: moves.reduce((sum, move) => sum + move.bytes, 0),
    moves: moves.slice(0, 500),
    moves_total: moves.length,
    stuck,
  };
}
