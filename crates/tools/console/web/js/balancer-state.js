// What the balancer is doing, how long it will take, or why it waits. Pure functions.

import { bytes, count, duration, plural } from "./format.js";
import { fact } from "./heading.js";
import { visible } from "./text.js";
import { h } from "./view.js";

const ACTIVITIES = { repair: "Replacing lost replicas", free_space: "Freeing disk space", balance: "Balancing" };

/** The obstacles that need a person, with advice. The others end by themselves. */
const ADVICE = {
  feature_level: null,
  no_leader: "Start a broker that had the records.",
  no_broker: "Start the lost broker, or add one.",
  no_room: "Enlarge the volumes, or add a broker.",
  disk_full: "Enlarge the volumes, add a broker, or lower the retention.",
  no_report: null,
  wrong_report: "Check the file system of its log directories.",
  stray_logs: "Follow the section After a recovery in the manual's page on controllers. It ends with the removal of keep.strays.",
  unstable_broker: "Look for the cause in its log.",
  stalled: "Check the brokers that get the replicas, and the throttle.",
};

const sentence = (message) => visible(message.charAt(0).toUpperCase() + message.slice(1));

/** Entries for the list of problems. */
export const balancerProblems = (balancer) =>
  (balancer?.obstacles ?? [])
    .filter(({ reason }) => Object.hasOwn(ADVICE, reason))
    .map(({ reason, message }) => ({ level: "warn", cause: sentence(message), next: ADVICE[reason] }));

export function balancerFact(balancer) {
  if (!balancer) return null;
  const idle = balancer.obstacles.length > 0 || balancer.moves_running > 0 ? "Waiting" : "Nothing to do";
  return fact("Balancer", ACTIVITIES[balancer.rule] ?? idle);
}

/** The progress of the moves, and the obstacles that end by themselves. */
export function balancerSection(balancer) {
  if (!balancer) return null;
  const { moves_running: running, moves_waiting: waiting, bytes_left: left, time_left_ms: time } = balancer;
  const progress =
    running + waiting > 0 &&
    `${plural(running, "partition is", "partitions are")} moving, and ${count(waiting)} more will follow. ` +
      `${bytes(left)} to copy${time >= 1000 ? `, about ${duration(time)} left` : ""}.`;
  const waits = balancer.obstacles.filter(({ reason }) => !Object.hasOwn(ADVICE, reason));
  const lines = [progress, ...waits.map(({ message }) => [sentence(message), "."])].filter(Boolean);
  return (
    lines.length > 0 &&
    h(
      "section",
      {},
      h("h2", {}, "Balancer"),
      lines.map((line) => h("p", {}, line)),
    )
  );
}
