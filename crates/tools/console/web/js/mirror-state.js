// The states of mirrors, their problems, and the next step of a migration.

import { count, duration, plural } from "./format.js";
import { name, visible } from "./text.js";
import { h } from "./view.js";

/** The same limit as in the alert StromMirrorBehind. */
const BEHIND_SECONDS = 300;

let mirrorsExist = false;

/** Whether the last response had mirrors. */
export const hasMirrors = () => mirrorsExist;

export async function loadMirrors(fetch, query) {
  const list = await fetch("mirrors", query);
  mirrorsExist = list.mirrors.length > 0;
  return list;
}

/** "FAILING_OVER" as "failing over". */
export const stateWords = (state) => visible(state).toLowerCase().replaceAll("_", " ");

export const mirrorState = (state) =>
  h("span", { class: `state ${visible(state).toLowerCase()}` }, capitalized(stateWords(state)));

const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** [{ cause, next, level }], the worst first. */
export const mirrorProblems = (mirror) =>
  [
    failed(mirror),
    diverged(mirror),
    late(mirror),
    onBothSides(mirror),
    ...mirror.problems.map(reported),
    behind(mirror),
    missed(mirror),
  ].filter(Boolean);

/** Whether topics in this state need an operator. */
export const isBroken = (state) => state === "FAILED" || state === "DIVERGED";

const failed = ({ states }) =>
  states.FAILED > 0 && {
    level: "bad",
    cause: `${plural(states.FAILED, "topic")} can no longer be copied`,
    next: "If you delete a failed topic here, the mirror copies it again from the start.",
  };

const diverged = ({ states }) =>
  states.DIVERGED > 0 && {
    level: "bad",
    cause: `${plural(states.DIVERGED, "topic")} can no longer be reverted`,
    next: "The source cluster does not get their new records. Move all producers and consumers that still use it.",
  };

const late = ({ late_records: records }) =>
  records > 0 && {
    level: "bad",
    cause: `The source cluster got ${plural(records, "record")} after the promotion`,
    next: "This cluster does not have them. Find the producers that still write there, and stop them.",
  };

const onBothSides = ({ groups: { on_both_sides: groups } }) =>
  groups > 0 && {
    level: "bad",
    cause: `${plural(groups, "group has", "groups have")} members in both clusters`,
    next: "Records may be processed twice. Stop the members in one of the clusters.",
  };

const reported = ({ subject, message, brokers }) => ({
  level: "warn",
  cause: subject === null ? capitalized(visible(message)) : [name(subject), ": ", visible(message)],
  next: `Reported by ${brokers.length === 1 ? "broker" : "brokers"} ${brokers.join(", ")}.`,
});

const behind = ({ lag_seconds: seconds, lag_records: records }) =>
  seconds > BEHIND_SECONDS && {
    level: "warn",
    cause: `The copy is ${duration(seconds * 1000)} behind${records > 0 ? ` (${plural(records, "record")})` : ""}`,
    next: "This is normal during the first copy. If the lag does not fall, check the source cluster, the network and mirror.replication.throttled.rate.",
  };

const missed = ({ missed_records: records }) =>
  records > 0 && {
    level: "warn",
    cause: `The source cluster deleted ${plural(records, "record")} before the mirror read ${records === 1 ? "it" : "them"}`,
    next: "Increase the retention there until the copy has caught up.",
  };

/** { text, verb, options }: what to do next, and the command of `strom mirror` that helps with it. */
export function nextStep({ states, groups, forwards_writes: forwards, is_standby: isStandby }) {
  const present = Object.keys(states);
  const only = (...expected) => present.length > 0 && present.every((state) => expected.includes(state));
  if (only("PROMOTED", "DIVERGED")) {
    const left = groups.total - groups.here;
    const first = left > 0 ? ` Before that, move the remaining ${left === 1 ? "group" : `${count(left)} groups`}.` : "";
    const when = forwards ? " when you no longer want to go back" : "";
    return { text: `All topics are promoted. Delete the mirror${when}.${first} The topics stay.`, verb: "delete" };
  }
  if (isStandby && only("MIRRORING", "PROMOTED"))
    return {
      text: "The standby is up to date. If the source cluster is lost, fail over. This command only shows which records would be missing.",
      verb: "failover",
      options: "--all --dry-run",
    };
  if (only("MIRRORING") && groups.total > 0 && groups.here === 0)
    return {
      text: forwards
        ? "The copies are up to date. Compare both clusters, then restart one application after the other with the address of this cluster."
        : "The copies are up to date. Compare both clusters, then restart the consumers with the address of this cluster.",
      verb: "check",
    };
  if (only("MIRRORING", "PROMOTED"))
    return {
      text: `${forwards ? "When the producers use this cluster" : "To move the producers"}, promote their topics. This command only checks whether that is possible.`,
      verb: "promote",
      options: "--all --dry-run",
    };
  const text =
    present.length === 0
      ? "No topic is copied yet. This command shows what the brokers report."
      : only("COPYING", "MIRRORING", "PROMOTED")
        ? "Wait until the topics are mirroring. This command shows the progress of each partition."
        : "Find out why partitions have stopped, or what they wait for.";
  return { text, verb: "describe", options: "--partitions" };
}
