// The traffic of the last hour, derived from the rates of the partitions.

import { paceOf } from "./findings.js";
import { fraction } from "./cluster.js";

const POINT_MS = 30_000;
const POINTS = 120;
const RECORD_BYTES = 720;

const rounded = (value) => Math.round(value * 10) / 10;
const sum = (numbers) => numbers.reduce((sum, number) => sum + number, 0);

/** Lets a rate vary over time, differently for each name. `point` is the number of half minutes since 1970. */
const vary = (rate, name, point) =>
  rate * (1 + 0.3 * Math.sin(point / 11 + 7 * fraction(name)) + 0.25 * (fraction(`${point * 7919} ${name}`) - 0.5));

function trend(cluster, rate, name) {
  const last = Math.floor(cluster.now() / POINT_MS);
  return Array.from({ length: POINTS }, (_, i) => rounded(vary(rate, name, last - POINTS + 1 + i)));
}

/** The records that are written to these partitions. */
function written(cluster, partitions, name) {
  const rate = sum(partitions.map((partition) => (cluster.inSync(partition).length > 0 ? partition.rate : 0)));
  const points = trend(cluster, rate, name);
  return { records_per_second: points.at(-1), bytes_per_second: points.at(-1) * RECORD_BYTES, trend: points };
}

export const topicActivity = (cluster, topic) => ({
  ...written(cluster, topic.partitions, topic.name),
  records: sum(topic.partitions.map(({ partition, start }) => cluster.end(topic.name, partition) - start)),
  newest_record: cluster.now() - Math.round(fraction(topic.name) * 4000),
});

export function brokerTraffic(cluster, id) {
  const partitions = [...cluster.topics.values()].flatMap((topic) => topic.partitions);
  const led = partitions.filter((partition) => cluster.inSync(partition)[0] === id);
  return written(cluster, led, `broker ${id}`);
}

/** The lag of a group, and how it has changed. */
export function groupProgress(cluster, group, lag) {
  const rates = group.positions
    .filter((position) => position.fixed === undefined && !position.isNew)
    .map(({ topic, partition, speed }) => {
      const { rate } = cluster.topics.get(topic).partitions[partition];
      return { written: rate, read: rate * speed };
    });
  const [written, read] = [sum(rates.map((rate) => rate.written)), sum(rates.map((rate) => rate.read))];
  const change = written - read;
  return {
    read_per_second: rounded(read),
    lag_per_second: rounded(change),
    falls_behind: ["stalled", "falls_behind"].includes(paceOf(group).type),
    pace: paceOf(group),
    trend: Array.from({ length: POINTS }, (_, i) =>
      Math.round(Math.max(lag - (change * (POINTS - 1 - i) * POINT_MS) / 1000, 0)),
    ),
  };
}

export function clusterTraffic(cluster) {
  const partitions = [...cluster.topics.values()].flatMap((topic) => topic.partitions);
  const { trend: points } = written(cluster, partitions, "all");
  const series = (values) => ({ now: values.at(-1), points: values });
  const now = cluster.now();
  const last = Math.floor(now / POINT_MS) * POINT_MS;
  return {
    as_of: now,
    since: last - POINTS * POINT_MS,
    times: points.map((_, i) => Math.min(last - (POINTS - 2 - i) * POINT_MS, now)),
    records_in: series(points),
    records_out: series(points.map((point, i) => rounded(vary(point * 0.8, "readers", i)))),
    bytes_in: series(points.map((point) => rounded(point * RECORD_BYTES))),
    bytes_out: series(points.map((point, i) => rounded(vary(point * 1.7 * RECORD_BYTES, "bytes", i)))),
    bytes_cross_rack: series(points.map((point) => rounded(point * 2.67 * RECORD_BYTES))),
  };
}

export function slowRequests(cluster) {
  const request = (took_ms, api, partition, client_id, explanation, minutes) => ({
    took_ms,
    // The page replaces a row if any of its fields changes.
    ended_ms: cluster.started - minutes * 60_000,
    api,
    partitions: [partition],
    client_id,
    principal: `User:${client_id}`,
    address: "10.0.0.7:51234",
    error: "NONE",
    explanation,
  });
  const [first, second = first] = cluster.topics.keys();
  return [
    request(812.4, "Produce", `${first}-3`, "shop", "790 ms waiting for follower 2", 12),
    request(
      403.1,
      "Produce",
      `${second}-1`,
      "billing",
      "380 ms disk sync at broker 2, 12 ms on the way to broker 2",
      31,
    ),
    request(96.2, "Fetch", `${first}-0`, "search-indexer", "71 ms reading at broker 1", 44),
  ].filter(() => first !== undefined);
}
