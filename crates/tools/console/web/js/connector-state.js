// The state and the errors of connectors.

import { count, plural } from "./format.js";
import { visible } from "./text.js";
import { h } from "./view.js";

/** The path of a connector's page. */
export const connectorPath = ({ connect, connector }) => ["connect", connect, connector];

const STATES = {
  RUNNING: "Running",
  PAUSED: "Paused",
  STOPPED: "Stopped",
  FAILED: "Failed",
  UNASSIGNED: "Unassigned",
  RESTARTING: "Restarting",
};

/** The state of a connector or a task. */
export const connectState = (state, more = "") =>
  h("span", { class: `state ${visible(state).toLowerCase()}` }, STATES[state] ?? visible(state), more);

/** A connector can run although its tasks have failed. */
export const connectorState = ({ state, tasks, failed_tasks: failed }) =>
  failed > 0 && state !== "FAILED"
    ? connectState("FAILED", failed === tasks ? "" : `: ${count(failed)} of ${plural(tasks, "task")}`)
    : connectState(state);

/** An error without the package of its Java class: "java.net.ConnectException: refused" as "ConnectException: refused". */
export const shortError = (error) => visible(error.replace(/^(?:[a-z_][\w$]*\.)+(?=[A-Z])/, ""));
