// Mirrors of the mock cluster: `old` has all topics and several problems, and `standby` is up to date.

import { list } from "./queries.js";

const URGENCY = ["PROMOTED", "MIRRORING", "COPYING", "FAILED"];
const UP_TO_DATE = { state: "MIRRORING", lag_records: 0, lag_seconds: 0, copied_percent: 100 };
/** The states of the first topics of `old`. */
const FIRST_TOPICS = [
  { state: "PROMOTED" },
  { lag_records: 3, copied_percent: 99 },
  { state: "COPYING", lag_records: 91_002_113, lag_seconds: 1320, copied_percent: 61, missed_records: 7 },
  { state: "FAILED", lag_records: 50, lag_seconds: 95, copied_percent: 75, detail: "the source has lost records" },
];

const mirroredTopic = ({ name, partitions }, changes) => ({
  topic: name,
  partitions: partitions.length,
  missed_records: 0,
  late_records: 0,
  detail: null,
  ...UP_TO_DATE,
  ...changes,
});

function summary(cluster, query, name, topics, groups, problems) {
  const sum = (field) => topics.reduce((sum, topic) => sum + topic[field], 0);
  const states = {};
  for (const state of topics.map(({ state }) => state).sort()) states[state] = (states[state] ?? 0) + 1;
  const matching = groups.filter(({ group }) => group.includes(query.search ?? ""));
  return {
    name,
    forwards_writes: name === "old",
    is_standby: name === "standby",
    source_cluster_id: "MkU3OEVBNTcwNTJENDM2Qg",
    states,
    lag_records: sum("lag_records"),
    lag_seconds: Math.max(...topics.map((topic) => topic.lag_seconds)),
    missed_records: sum("missed_records"),
    late_records: sum("late_records"),
    topics: list(cluster, topics, query, ({ topic }) => topic, {
      topic: ({ topic }) => topic,
      state: ({ state }) => URGENCY.indexOf(state),
      lag: (topic) => topic.lag_records,
    }),
    groups: {
      total: groups.length,
      here: groups.filter((group) => group.is_here).length,
      on_both_sides: groups.filter((group) => group.is_on_both_sides).length,
      matching: matching.length,
      items: matching,
    },
    problems,
    problems_total: problems.length,
  };
}

export function mirrorList(cluster, query) {
  if (!cluster.hasMirrors) return { as_of: cluster.now(), mirrors: [] };
  const topics = [...cluster.topics.values()];
  const old = topics.slice(0, -1).map((topic, i) => mirroredTopic(topic, FIRST_TOPICS[i]));
  const groups = [...cluster.groups.keys()].map((group, i) => ({
    group,
    group_type: i === 0 ? "share" : "consumer",
    is_here: i > 1,
    is_on_both_sides: i === 2,
    waits_for: i === 0 ? "the end of its 2 members at the source" : null,
  }));
  const problem = { subject: topics.at(-1).name, message: "a topic with this name exists here", brokers: [1, 2] };
  return {
    as_of: cluster.now(),
    mirrors: [
      summary(cluster, query, "old", old, groups, [problem]),
      summary(cluster, query, "standby", [mirroredTopic(topics.at(-1))], [], []),
    ],
  };
}
