// Explains why a group lags. Uses its state, its partitions and their progress since the page was opened. Pure
// functions.

import { duration, plural, rate } from "./format.js";
import { address } from "./route.js";
import { name } from "./text.js";
import { h } from "./view.js";

const WINDOW_MS = 60_000;
const SHORTEST_TREND_MS = 4000;
const STALL_MS = 15_000;
/** Clients commit every 5 s by default, so even a fast group lags by the records since its last commit. */
const COMMIT_INTERVAL_S = 6;
/** The server measures trends over several minutes. */
const SERVER_TREND_S = 200;
/** A group keeps up if its lag is less than the records of this time. */
const KEEPS_UP_S = 10;

const keyOf = (partition) => `${partition.topic}:${partition.partition}`;

/** Adds a sample, and drops those that are older than a minute. */
export function addSample(samples, at, partitions) {
  if (samples.at(-1)?.at === at) return samples;
  const positions = new Map(partitions.map((partition) => [keyOf(partition), partition]));
  return [...samples.filter((sample) => at - sample.at <= WINDOW_MS), { at, positions }];
}

/** Records written and read per second, and the length of the measurement. Null while it is too short. */
export function trendOf(samples) {
  const [first, last] = [samples[0], samples.at(-1)];
  if (!first || last.at - first.at < SHORTEST_TREND_MS) return null;
  let [written, read] = [0, 0];
  for (const [key, now] of last.positions) {
    const before = first.positions.get(key);
    if (
      !before ||
      now.end_offset === null ||
      before.end_offset === null ||
      now.committed_offset === null ||
      before.committed_offset === null
    )
      continue;
    written += now.end_offset - before.end_offset;
    read += now.committed_offset - before.committed_offset;
  }
  const seconds = (last.at - first.at) / 1000;
  return { written: Math.max(written, 0) / seconds, read: Math.max(read, 0) / seconds, seconds };
}

/** The trend that the server has measured over the last minutes, or else since the page was opened. */
export const groupTrend = ({ lag_per_second: change = null, read_per_second: read }, samples) =>
  change === null ? trendOf(samples) : { written: (read ?? 0) + change, read: read ?? 0, seconds: SERVER_TREND_S };

/** Partitions with lag whose committed offset has not changed for a while. */
export function stalledPartitions(samples) {
  const last = samples.at(-1);
  const since = (key, committed) =>
    samples.find((sample) => sample.positions.get(key)?.committed_offset === committed).at;
  return [...(last?.positions ?? [])]
    .filter(
      ([key, now]) =>
        now.lag > 0 && now.committed_offset !== null && last.at - since(key, now.committed_offset) >= STALL_MS,
    )
    .map(([, partition]) => partition);
}

/** The causes of the lag, the most important first: [{ cause, next }]. `next` suggests what to do. */
export function diagnose(group, partitions, samples) {
  if (!(group.lag > 0)) return [];
  if (group.members.length === 0) {
    return [
      {
        cause: "The group has no members.",
        next: "Start its consumers. They continue at the committed offsets. To skip older records, reset the offsets first.",
      },
    ];
  }
  if (/rebalanc|assigning|reconciling/i.test(group.state)) {
    return [
      {
        cause: "The group is rebalancing.",
        next: "If this does not end, a consumer keeps joining and leaving. Check its log and its max.poll.interval.ms.",
      },
    ];
  }
  const trend = groupTrend(group, samples);
  const faults = [
    leaderless(partitions),
    // Partitions of share groups do not belong to one consumer.
    group.type !== "share" && unassigned(partitions),
    ...stalledMembers(stalledPartitions(samples)),
  ].filter(Boolean);
  if (trend && group.lag <= trend.written * KEEPS_UP_S) return faults.length > 0 ? faults : [keepsUp(group, trend)];
  return [...faults, uneven(group, partitions), trend && pace(group, partitions, trend)].filter(Boolean);
}

function leaderless(partitions) {
  const offline = partitions.filter((partition) => partition.end_offset === null);
  return (
    offline.length > 0 && {
      cause: `${plural(offline.length, "partition")} without a leader cannot be read.`,
      next: h("a", { href: address([]) }, "Show the state of the brokers"),
    }
  );
}

function unassigned(partitions) {
  const left = partitions.filter((partition) => partition.member_id === null && partition.lag > 0);
  return (
    left.length > 0 && {
      cause: [
        `No consumer is assigned to ${plural(left.length, "partition")}, for example `,
        name(left[0].topic),
        ` ${left[0].partition}.`,
      ],
      next: "The consumers may no longer subscribe to this topic. If so, you can ignore this lag.",
    }
  );
}

/** Consumers without progress, each with a link to the record that it should read next. */
function stalledMembers(partitions) {
  const members = [...new Set(partitions.map((partition) => partition.member_id))].filter((member) => member !== null);
  const ownOf = (member) => partitions.filter((partition) => partition.member_id === member);
  return members
    .slice(0, 3)
    .map(ownOf)
    .map((own) => ({
      cause: [
        name(own[0].client_id ?? own[0].member_id),
        " on ",
        name(own[0].host ?? "?"),
        ` makes no progress in ${plural(own.length, "partition")}.`,
      ],
      next: [
        "Check its log. It may fail repeatedly at the same record. ",
        h(
          "a",
          {
            href: address([
              "topics",
              own[0].topic,
              "messages",
              String(own[0].partition),
              String(own[0].committed_offset),
            ]),
          },
          "Show this record",
        ),
      ],
    }));
}

function uneven(group, partitions) {
  const worst = partitions.reduce((worst, partition) => (partition.lag > (worst?.lag ?? 0) ? partition : worst), null);
  if (!worst || partitions.length < 3 || worst.lag < group.lag / 2) return null;
  return {
    cause: [
      `${Math.round((worst.lag / group.lag) * 100)}% of the lag is in partition ${worst.partition} of `,
      name(worst.topic),
      ".",
    ],
    next: "Many records may have the same key, or the consumer of this partition may be slower than the others.",
  };
}

const keepsUp = (group, { written }) => ({
  cause: "The group keeps up.",
  next: `The lag is about ${duration((group.lag / written) * 1000)} of new records. Consumers only commit every few seconds.`,
});

/** Offsets change in steps with each commit. Ignores changes of the lag that a single commit can explain. */
function pace(group, partitions, { written, read, seconds }) {
  const speeds = `${rate(written)} written, ${rate(read)} read.`;
  if (Math.abs(written - read) * seconds <= Math.max(written, read) * COMMIT_INTERVAL_S) return null;
  if (read > written)
    return {
      cause: `The group is catching up: ${speeds}`,
      next: `At this rate, it needs about ${duration((group.lag / (read - written)) * 1000)}.`,
    };
  const room = group.type === "share" || group.members.length < partitions.length;
  return {
    cause: `The group is falling behind: ${speeds}`,
    next: room
      ? `Add consumers. The group has ${plural(group.members.length, "member")} for ${plural(partitions.length, "partition")}.`
      : "Every partition already has its own consumer. Make the consumers faster, or add partitions.",
  };
}
