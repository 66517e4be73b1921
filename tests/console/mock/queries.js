// GET requests of the mock server.

import { connectorAnswer } from "./connectors.js";
import { findings } from "./findings.js";
import { brokerTraffic, clusterTraffic, groupProgress, slowRequests, topicActivity } from "./history.js";
import { message, messages } from "./messages.js";
import { mirrorList } from "./mirrors.js";
import { RequestError } from "./request-error.js";
import { schemaAnswer } from "./schemas.js";
import { trash, trashRetention } from "./trash.js";

/** A filtered, sorted and paginated list, as in the API. */
export function list(cluster, items, query, searched, sorts = {}) {
  const words = (query.search ?? "").toLowerCase().split(/\s+/);
  const found = items.filter((item) => words.every((word) => searched(item).toLowerCase().includes(word)));
  const by = sorts[query.sort] ?? Object.values(sorts)[0];
  if (by) found.sort((a, b) => (by(a) < by(b) ? -1 : by(a) > by(b) ? 1 : 0));
  if (query.order === "desc") found.reverse();
  const [page, per_page] = [Number(query.page ?? 1), Number(query.per_page ?? 50)];
  return {
    total: found.length,
    page,
    per_page,
    as_of: cluster.now() - cluster.cacheAge,
    items: found.slice((page - 1) * per_page, page * per_page),
  };
}

const RIGHTS = ["read", "write", "create", "delete", "alter", "describe", "describe_configs", "alter_configs"];

const offline = (cluster, topic) =>
  topic.partitions.filter((partition) => cluster.inSync(partition).length === 0).length;
const short = (cluster, topic) =>
  topic.partitions.filter((partition) => cluster.inSync(partition).length < partition.replicas.length).length;

const topicSummary = (cluster, topic) => ({
  name: topic.name,
  internal: topic.internal,
  partitions: topic.partitions.length,
  replicas: topic.partitions[0].replicas.length,
  bytes: topic.partitions.reduce((sum, partition) => sum + partition.bytes, 0),
  offline: offline(cluster, topic),
  under_replicated: short(cluster, topic),
});

const lagOf = (cluster, group) => cluster.positions(group).reduce((sum, position) => sum + (position.lag ?? 0), 0);

const groupSummary = (cluster, group, lag = lagOf(cluster, group)) => ({
  group: group.group,
  state: group.members.length > 0 ? "Stable" : "Empty",
  type: "classic",
  lag,
  ...groupProgress(cluster, group, lag),
  topics: new Set(group.positions.map((position) => position.topic)).size,
  coordinator: 1,
});

/** Every third client sends no metrics. */
function client(cluster, group, i) {
  const lag = lagOf(cluster, group);
  return {
    client_id: group.group,
    software: i % 3 === 2 ? "unknown" : "apache-kafka-java 4.3.1",
    address: `10.0.0.${i + 1}`,
    principal: `User:${group.group}`,
    connections: 3,
    outdated_requests: i % 3 === 2 ? ["Fetch v2"] : [],
    metrics:
      i % 3 === 2
        ? null
        : {
            client_instance_id: `instance-${i}`,
            group_id: group.group,
            lag,
            errors: null,
            throttled_ms: 0,
            explanation: lag > 0 ? "catching up: it waits for fetches most of the time" : "waiting for new records",
          },
  };
}

function overview(cluster) {
  const topics = [...cluster.topics.values()];
  const sum = (count) => topics.reduce((sum, topic) => sum + count(cluster, topic), 0);
  const problems = cluster.down.map((id) => `Broker ${id} is down`);
  return {
    id: "kYv0mYd5QxS3mB1q8yE2Tg",
    healthy: problems.length === 0,
    problems,
    quorum_problems: [],
    balancer: cluster.balancer ?? null,
    failures: cluster.down.map((broker) => ({ broker, since: cluster.started - 12 * 60_000 })),
    controller: 101,
    brokers: cluster.brokerIds.length,
    brokers_down: cluster.down,
    topics: topics.length,
    internal_topics: topics.filter((topic) => topic.internal).length,
    controllers: [101, 102, 103].map((id, i) => ({
      id,
      role: i === 0 ? "leader" : "voter",
      lag: 0,
      last_heard_ms_ago: i === 0 ? null : 120 * i,
    })),
    partitions: sum((_, topic) => topic.partitions.length),
    internal_partitions: sum((_, topic) => (topic.internal ? topic.partitions.length : 0)),
    offline: sum(offline),
    under_replicated: sum(short),
    under_min_isr: sum(offline),
    lagging: 0,
    rights: RIGHTS,
    as_of: cluster.now() - cluster.cacheAge,
  };
}

const setting = (key, value, type, documentation, set) => ({
  key,
  value: set ?? value,
  source: set === undefined ? "default" : "topic",
  type,
  is_default: set === undefined,
  read_only: false,
  sensitive: false,
  documentation,
});

const settings = (own) => ({
  configs: [
    setting(
      "cleanup.policy",
      "delete",
      "list",
      "Cleanup of old segments: delete, compact or both.",
      own["cleanup.policy"],
    ),
    setting("max.message.bytes", "1048588", "int", "Maximum size of a record batch.", own["max.message.bytes"]),
    setting(
      "min.insync.replicas",
      "1",
      "int",
      "Minimum number of in-sync replicas for writes with acks=all.",
      own["min.insync.replicas"],
    ),
    setting(
      "retention.bytes",
      "-1",
      "long",
      "Maximum size of a partition before old segments are deleted.",
      own["retention.bytes"],
    ),
    setting("retention.ms", "604800000", "long", "Time that records are retained.", own["retention.ms"]),
    setting(
      "strom.backup.disable",
      "false",
      "boolean",
      "Leave this topic out of backups.",
      own["strom.backup.disable"],
    ),
    setting(
      "unclean.leader.election.enable",
      "false",
      "boolean",
      "Allows an out-of-sync replica to become leader, which can lose records.",
      own["unclean.leader.election.enable"],
    ),
  ],
});

/** Each move takes 40 seconds. */
const moving = (cluster) =>
  cluster.moves.map(({ began, ...move }) => ({
    ...move,
    copied: Math.min(move.bytes, Math.round((move.bytes * (cluster.now() - began)) / 40_000)),
  }));

/** The backup of a week, with an outage of an hour and a deleted topic. */
function backup(cluster) {
  if (cluster.hasBackup === false) throw new RequestError(501, "unsupported", "This cluster has no backup.");
  const last = cluster.now() - 5000;
  return {
    enabled: true,
    first_ms: last - 7 * 86_400_000,
    last_ms: last,
    interval_ms: 10_000,
    gaps: [{ from_ms: last - 90_000_000, until_ms: last - 86_400_000 }],
    deleted_topics: [
      { name: "old-invoices", partitions: 3, deleted_ms: Math.floor(last / 3_600_000) * 3_600_000 - 750 },
    ],
  };
}

function transactions(cluster) {
  const [first, second = first] = cluster.topics.keys();
  if (first === undefined) return [];
  const open = { state: "Ongoing", producer_id: 7, started_ms: cluster.started - 120_000, timeout_ms: 900_000 };
  return [{ transactional_id: `${second}-tx`, ...open, topics: [{ topic: second, partitions: [0] }] }];
}

const summary = (cluster) => ({
  ...overview(cluster),
  records_in: clusterTraffic(cluster).records_in,
  causes: cluster.down.map((id) => `Broker ${id} is down`),
  groups_behind: [...cluster.groups.values()].filter((group) => groupSummary(cluster, group).falls_behind).length,
});

/** The response for `path`, split at slashes. Undefined if it does not exist. */
export function answer(cluster, path, query) {
  const [what, id, part, ...more] = path;
  const ofService = schemaAnswer(cluster, path, query) ?? connectorAnswer(cluster, path, query);
  if (ofService !== undefined) return ofService;
  if (what === "cluster") return overview(cluster);
  if (what === "findings") return findings(cluster, query);
  if (what === "summary") return summary(cluster);
  if (what === "traffic") return clusterTraffic(cluster);
  if (what === "slow-requests")
    return list(cluster, slowRequests(cluster), query, (request) => request.client_id, {
      took_ms: (request) => request.took_ms,
    });
  if (what === "transactions")
    return list(cluster, transactions(cluster), query, (one) => `${one.transactional_id} ${one.topics[0].topic}`);
  if (what === "mirrors") return mirrorList(cluster, query);
  if (what === "backup") return backup(cluster);
  if (what === "trash" || (what === "topics" && part === "trash")) return trash(cluster, id);
  if (what === "topics" && part === "trash-retention") return trashRetention(cluster);
  if (what === "brokers" && !id)
    return list(
      cluster,
      cluster.brokers().map((broker) => ({ ...broker, ...brokerTraffic(cluster, broker.id) })),
      query,
      (broker) => broker.host,
      {
        id: (b) => b.id,
        bytes: (b) => b.bytes,
        leaders: (b) => b.leaders,
        replicas: (b) => b.replicas,
        records_per_second: (b) => b.records_per_second,
      },
    );
  if (what === "brokers" && part === "replicas")
    return list(cluster, cluster.replicasOn(Number(id)), query, (replica) => replica.topic, {
      bytes: (r) => r.bytes,
      topic: (r) => r.topic,
    });
  if (what === "brokers" && part === "configs") return settings({});
  if (what === "topics")
    return id === undefined
      ? topicList(cluster, query)
      : topicAnswer(cluster, cluster.topics.get(id), part, more, query);
  if (what === "groups")
    return list(
      cluster,
      [...cluster.groups.values()]
        .map((group) => ({
          ...groupSummary(cluster, group),
          uncommitted_partitions: cluster.positions(group).filter((row) => row.uncommitted_records > 0).length,
        }))
        .filter((group) => !query.behind || group.falls_behind),
      query,
      (group) => group.group,
      { group: (g) => g.group, lag: (g) => g.lag },
    );
  if (what === "group") return groupAnswer(cluster, cluster.groups.get(query.id), id, query);
  if (what === "clients")
    return list(
      cluster,
      [...cluster.groups.values()].map((group, i) => client(cluster, group, i)),
      query,
      (client) => client.client_id,
      { lag: (c) => c.metrics?.lag ?? -1, client_id: (c) => c.client_id, software: (c) => c.software },
    );
  if (what === "reassignments")
    return { partitions: moving(cluster), partitions_total: cluster.moves.length, drains: cluster.drains };
  if (what === "users") return list(cluster, cluster.users, query, (user) => user.user);
  if (what === "acls") return list(cluster, cluster.rules, query, (rule) => `${rule.principal} ${rule.resource_name}`);
  if (what === "quotas") return list(cluster, cluster.quotas, query, (quota) => quota.user ?? "");
  return undefined;
}

function topicList(cluster, query) {
  const topics = [...cluster.topics.values()].map((topic) => topicSummary(cluster, topic));
  const shown = topics
    .filter((topic) => query.internal || !topic.internal)
    .filter((topic) => !query.unwell || topic.offline + topic.under_replicated > 0);
  const page = list(cluster, shown, { ...query, search: query.search?.replaceAll("*", " ") }, (topic) => topic.name, {
    name: (t) => t.name,
    partitions: (t) => t.partitions,
    bytes: (t) => t.bytes,
    records_per_second: (t) => topicActivity(cluster, cluster.topics.get(t.name)).records_per_second,
  });
  const items = page.items.map((topic) => ({ ...topic, ...topicActivity(cluster, cluster.topics.get(topic.name)) }));
  return { ...page, items };
}

function topicAnswer(cluster, topic, part, [partition, offset], query) {
  if (!topic) return undefined;
  if (part === undefined)
    return { ...topicSummary(cluster, topic), ...topicActivity(cluster, topic), id: "b3J0", rights: RIGHTS };
  if (part === "configs") return settings(topic.configs);
  if (part === "groups") {
    const readers = [...cluster.groups.values()].filter((group) =>
      group.positions.some((position) => position.topic === topic.name),
    );
    const summaries = readers.map((group) => groupSummary(cluster, group));
    return { groups: summaries.map(({ group, state, lag }) => ({ group, state, lag })) };
  }
  if (part === "messages" && offset !== undefined)
    return topic.partitions[Number(partition)] && Number(offset) < cluster.end(topic.name, Number(partition))
      ? message(cluster, topic.name, Number(partition), Number(offset), true)
      : undefined;
  if (part === "messages") return messages(cluster, topic.name, query);
  if (part !== "partitions") return undefined;
  return list(
    cluster,
    topic.partitions.map((partition) => ({
      partition: partition.partition,
      leader: cluster.inSync(partition)[0] ?? null,
      replicas: partition.replicas,
      in_sync: cluster.inSync(partition),
      bytes: partition.bytes,
      offline: partition.replicas.filter((id) => cluster.down.includes(id)),
      start: partition.start,
      end: cluster.end(topic.name, partition.partition),
      last_stable: cluster.lastStable(topic.name, partition.partition),
    })),
    query,
    () => "",
    { partition: (p) => p.partition, bytes: (p) => p.bytes },
  );
}

function groupAnswer(cluster, group, part, query) {
  if (!group) return undefined;
  const positions = cluster.positions(group);
  if (part === "partitions")
    return list(cluster, positions, query, (row) => row.topic, {
      lag: (row) => row.lag ?? 0,
      topic: (row) => row.topic,
    });
  const topics = [...new Set(positions.map((row) => row.topic))].map((topic) => [
    topic,
    positions.filter((row) => row.topic === topic),
  ]);
  const unread = positions.map((row) => row.uncommitted_records).filter((records) => records > 0);
  return {
    ...groupSummary(cluster, group),
    uncommitted: { partitions: unread.length, records: unread.reduce((sum, records) => sum + records, 0) },
    dead_letter_failures: group.deadLetterFailures ?? [],
    assignor: "range",
    topology: [],
    rights: RIGHTS,
    members_total: group.members.length,
    members: group.members.map((member) => ({
      ...member,
      partitions: positions.filter((row) => row.member_id === member.member_id).length,
    })),
    topics: topics.map(([topic, rows]) => ({
      topic,
      partitions: rows.length,
      lag: rows.reduce((sum, row) => sum + (row.lag ?? 0), 0),
    })),
  };
}
