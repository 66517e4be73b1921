// The problems of the cluster: one entry for each cause, with advice. Pure functions.

import { balancerProblems } from "./balancer-state.js";
import { connectorPath, shortError } from "./connector-state.js";
import { diskShare, fullest, NEARLY_FULL } from "./disks.js";
import { bytes, clock, count, duration, plural } from "./format.js";
import { mirrorProblems } from "./mirror-state.js";
import { address } from "./route.js";
import { name, visible } from "./text.js";
import { h } from "./view.js";

const LISTED_MAX = 10;

/**
 * [{ cause, next, level }], the worst first. `next` says what to do, and `level` is "bad" or "warn". `connect` are the
 * Kafka Connect clusters.
 */
export const problemsOf = (cluster, brokers, connect = [], mirrors = []) =>
  [
    ...cluster.quorum_problems.map((problem) => controllers(problem, cluster.controller)),
    failedBrokers(cluster),
    offline(cluster),
    rejected(cluster),
    lagging(cluster),
    fullDisks(brokers),
    ...balancerProblems(cluster.balancer),
    ...mirrors.map(troubledMirror),
    failedConnectors(connect),
    ...connect.map(({ error }) => error && unreachable(error)),
  ]
    .filter(Boolean)
    .sort((a, b) => (b.level === "bad") - (a.level === "bad"));

export const problemList = (problems) =>
  problems.length > 0 &&
  h(
    "ul",
    { class: "problems" },
    problems.map(({ level, cause, next }) =>
      h("li", { class: `cause ${level}` }, h("strong", {}, cause), next && h("p", {}, next)),
    ),
  );

const brokerLink = (id, text = `broker ${id}`) => h("a", { href: address(["brokers", String(id)]) }, text);

/** A sentence with the first problems of a list. */
const listed = (items, show) => [
  items.slice(0, LISTED_MAX).flatMap((item, i) => [i > 0 ? ", " : "", show(item)]),
  items.length > LISTED_MAX ? ` and ${count(items.length - LISTED_MAX)} more` : "",
];

const affected = (partitions) =>
  h("a", { href: address(["topics"], { unwell: "true" }) }, plural(partitions, "partition"));

const controllers = (problem, active) => ({
  level: "bad",
  cause: visible(problem.charAt(0).toUpperCase() + problem.slice(1)),
  next:
    active === null
      ? "Until a majority of the controllers is up, no topic can be created or changed, and no leader elected. Start the controllers that are down."
      : "Start it. If its disk was lost, start it with an empty one, then run `strom quorum replace`.",
});

function failedBrokers({ failures, as_of: now }) {
  if (failures.length === 0) return null;
  const since = ({ since }) =>
    since === null ? "" : ` since ${clock(since).slice(0, 5)} (${duration(Math.max(now - since, 0))})`;
  if (failures.length > 1)
    return {
      level: "bad",
      cause: [
        `${count(failures.length)} brokers are down: `,
        listed(failures, (one) => [brokerLink(one.broker), since(one)]),
      ],
      next: "Start them again, and their replicas catch up. Drain those that were removed permanently.",
    };
  const [{ broker }] = failures;
  return {
    level: "bad",
    cause: [brokerLink(broker, `Broker ${broker}`), ` is down${since(failures[0])}`],
    next: [
      "Start it again, and its replicas catch up. If it was removed permanently, ",
      h("a", { href: address(["brokers", String(broker), "move"], { all: "true" }) }, "move its replicas"),
      " to other brokers.",
    ],
  };
}

const offline = ({ offline, failures }) =>
  offline > 0 && {
    level: "bad",
    cause: [affected(offline), " cannot be written or read, because there is no leader"],
    next:
      failures.length > 0
        ? "All brokers with an up-to-date replica are down. Start one of them."
        : "Check the disks of the brokers that have the replicas.",
  };

/** Partitions without a leader cannot be written anyway. */
const rejected = ({ under_min_isr: partitions, offline }) =>
  partitions > offline && {
    level: "bad",
    cause: [affected(partitions), " cannot be written with acks=all"],
    next: "They have fewer replicas in sync than min.insync.replicas. They recover when the missing replicas have caught up.",
  };

const lagging = ({ lagging: partitions }) =>
  partitions > 0 && {
    level: "warn",
    cause: [affected(partitions), " with replicas that are catching up"],
    next: "If the number does not fall, check the disks and the network of their brokers.",
  };

function fullDisks(brokers) {
  const full = brokers.filter((broker) => diskShare(fullest(broker.disks)) >= NEARLY_FULL);
  if (full.length === 0) return null;
  const free = (broker) => ` (${bytes(fullest(broker.disks).usable_bytes)} free)`;
  return {
    level: "warn",
    cause: ["Nearly full disks: ", listed(full, (broker) => [brokerLink(broker.id), free(broker)])],
    next:
      full.length < brokers.filter((broker) => broker.disks.length > 0).length
        ? [
            h("a", { href: address(["brokers", String(full[0].id)]) }, `Move replicas off broker ${full[0].id}`),
            ", reduce retention.ms or retention.bytes, or enlarge the disk.",
          ]
        : "Reduce retention.ms or retention.bytes, enlarge the disks, or add brokers.",
  };
}

/** The worst problem of a mirror. Its page lists all. */
function troubledMirror(mirror) {
  const [worst] = mirrorProblems(mirror);
  const link = h("a", { href: address(["mirrors", mirror.name]) }, "Mirror ", name(mirror.name));
  return worst && { ...worst, cause: [link, ": ", worst.cause] };
}

function failedConnectors(clusters) {
  const failures = clusters.flatMap(({ failures }) => failures);
  const failed = clusters.reduce((sum, { failed }) => sum + failed, 0);
  if (failed === 0) return null;
  const link = (connector) => h("a", { href: address(connectorPath(connector)) }, name(connector.connector));
  return {
    level: "warn",
    cause: [
      failed === 1 ? "Connector " : `${count(failed)} connectors have failed: `,
      listed(failures, link),
      failed === 1 && " has failed",
    ],
    next: [
      failures[0].error && `${shortError(failures[0].error).replace(/[.!?]?$/, (mark) => mark || ".")} `,
      h("a", { href: address(["connect"], { failed: "true" }) }, failed === 1 ? "Show its state" : "Show them"),
    ],
  };
}

const unreachable = (error) => ({
  level: "warn",
  cause: visible(error),
  next: "Its connectors may still run. Check its workers, and their addresses in the console's configuration.",
});
