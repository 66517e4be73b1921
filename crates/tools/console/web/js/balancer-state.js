// What the balancer is doing, how long it will take, or why it waits. Pure functions.

import { bytes, count, duration, plural } from "./format.js";
import { fact } from "./heading.js";
import { visible } from "./text.js";
import { h } from "./view.js";

const ACTIVITIES = {
  repair: "Replacing lost replicas",
  free_space: "Freeing disk space",
  drain: "Draining brokers",
  rebalance: "Balancing",
  balance: "Balancing",
};

/** The obstacles that need a person are findings. The others end by themselves. */
const isFinding = (findings, { message }) =>
  findings.some(({ cause, symptoms }) => [cause, ...symptoms].some((text) => text.includes(message)));

const sentence = (message) => visible(message.charAt(0).toUpperCase() + message.slice(1));

export function balancerFact(balancer) {
  if (!balancer) return null;
  const idle = balancer.obstacles.length > 0 || balancer.moves_running > 0 ? "Waiting" : "Nothing to do";
  return fact("Balancer", ACTIVITIES[balancer.rule] ?? idle);
}

/** The progress of the moves, and the obstacles that end by themselves. */
export function balancerSection(balancer, findings) {
  if (!balancer) return null;
  const { moves_running: running, moves_waiting: waiting, bytes_left: left, time_left_ms: time } = balancer;
  const progress =
    running + waiting > 0 &&
    `${plural(running, "partition is", "partitions are")} moving, and ${count(waiting)} more will follow. ` +
      `${bytes(left)} to copy${time >= 1000 ? `, about ${duration(time)} left` : ""}.`;
  const waits = balancer.obstacles.filter((obstacle) => !isFinding(findings, obstacle));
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
