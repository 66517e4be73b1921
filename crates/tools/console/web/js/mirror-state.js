// The states of mirrors, and the next step of a migration.

import { count } from "./format.js";
import { visible } from "./text.js";
import { h } from "./view.js";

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

/** Whether topics in this state need an operator. */
export const isBroken = (state) => state === "FAILED" || state === "DIVERGED";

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
