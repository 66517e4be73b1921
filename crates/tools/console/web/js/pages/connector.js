// Shows a connector with its tasks, errors, topics and settings, and can restart it.

import { post } from "../api.js";
import { connectorState, connectState, shortError } from "../connector-state.js";
import { confirmButton, failureOf, perform } from "../form.js";
import { count, plural } from "../format.js";
import { actionLink, heading, NOT_LOADED } from "../heading.js";
import { notice, part } from "../notice.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";
import { lagLine } from "./groups.js";

/** The connector that the page's address names. */
export const connectorOf = ({ parameters: { connect, connector } }) => ({ connect, connector });

export const fetchConnector = (page, fetch) =>
  fetch("connector", { connect: page.parameters.connect, name: page.parameters.connector });

export const connectorPage = {
  title: (page) => `Connector ${visible(page.parameters.connector)}`,
  refreshEvery: 3000,
  load: (page, fetch) => {
    const connector = fetchConnector(page, fetch);
    // A sink without committed offsets has no group yet.
    const group = connector
      .then(({ group, foreign }) => (group === null || foreign ? null : fetch("group", { id: group })))
      .catch(() => null);
    return { connector, group };
  },
  view: (page) => {
    const { connector } = page.data;
    return [
      heading(
        {
          up: ["Kafka Connect", ["connect"]],
          title: name(page.parameters.connector),
          about: connector ? aboutConnector(connector) : NOT_LOADED,
          actions: connector && session.may_change && connector.may_alter ? actions(page, connector) : [],
        },
        page,
      ),
      failureOf(page),
      part(page, "connector", (connector) => [
        connector.error && errorNotice("The connector has failed", connector.error),
        // Without committed offsets, the lag is unknown.
        page.data.group?.topics.length > 0 && lag(page.data.group),
        tasks(page, connector),
        topics(connector),
        settings(connector),
      ]),
    ];
  },
};

const aboutConnector = ({ type, class: className, connect, state, worker, tasks }) => [
  connectorState({ state, tasks: tasks.length, failed_tasks: tasks.filter(({ state }) => state === "FAILED").length }),
  `, ${visible(type)} `,
  name(className.split(".").at(-1)),
  ", worker ",
  name(worker),
  " of ",
  name(connect),
];

function actions(page, connector) {
  const act = (action) => async () => {
    await post("connector/action", { ...connectorOf(page), action });
    await page.load({ fresh: true });
  };
  const button = (label, action, title) =>
    h("button", { type: "button", title, onclick: () => perform(page, action, act(action)) }, label);
  const confirmed = (action, label, question) => confirmButton(page, action, label, { question, act: act(action) });
  const remove = async () => {
    await post("connector/delete", connectorOf(page));
    page.continueTo(address(["connect"]));
  };
  const isHalted = ["PAUSED", "STOPPED"].includes(connector.state);
  const hasFailed = [connector, ...connector.tasks].some(({ state }) => state === "FAILED");
  return [
    hasFailed && button("Restart failed parts", "restart_failed", "Restarts the connector and tasks that have failed"),
    isHalted
      ? button("Resume", "resume", "Continues at the stored offsets")
      : confirmed("pause", "Pause", "Its tasks stay on their workers, but process nothing until you resume them."),
    !isHalted && confirmed("restart", "Restart all", "Its tasks stop for a moment and continue at the stored offsets."),
    connector.state !== "STOPPED" &&
      confirmed("stop", "Stop", "Its tasks end. They continue at the stored offsets when you resume the connector."),
    confirmButton(page, "delete", "Delete", {
      question: "Delete the connector? Its offsets stay: a new one with the same name continues there.",
      act: remove,
    }),
  ];
}

/** An error with its first line and its cause. The stack trace can be opened. */
const errorNotice = (title, { summary, cause, trace }) =>
  notice(
    "bad",
    h("strong", {}, title),
    h("p", {}, shortError(summary)),
    cause && h("p", {}, "Cause: ", shortError(cause)),
    h("details", {}, h("summary", {}, "Stack trace"), h("pre", { tabindex: "0" }, visible(trace))),
  );

const lag = (group) =>
  h(
    "section",
    { class: "why" },
    h(
      "div",
      { class: "figure" },
      h("p", {}, h("strong", {}, count(group.lag)), ` ${group.lag === 1 ? "record" : "records"} behind`),
      lagLine(group, { large: true }),
      h("a", { href: address(["groups", group.group]) }, "Show the consumer group"),
    ),
  );

function tasks(page, { tasks, may_alter: mayAlter }) {
  if (tasks.length === 0) return notice("", "The connector has no tasks at the moment.");
  const restart = (id) => () =>
    perform(page, `task ${id}`, async () => {
      await post("connector/action", { ...connectorOf(page), action: { restart_task: id } });
      await page.load({ fresh: true });
    });
  const columns = [
    { title: "Task", cell: ({ id }) => `Task ${id}` },
    { title: "State", cell: ({ state }) => connectState(state) },
    { title: "Worker", cell: ({ worker }) => name(worker) },
    session.may_change &&
      mayAlter && {
        title: h("span", { class: "unseen" }, "Restart"),
        class: "pick",
        cell: ({ id }) => h("button", { type: "button", class: "quiet-button", onclick: restart(id) }, "Restart"),
      },
  ];
  return h(
    "section",
    {},
    h("h2", {}, plural(tasks.length, "task")),
    table({ label: "Tasks", columns, rows: tasks, key: ({ id }) => id }),
    taskErrors(tasks),
  );
}

/** Tasks often fail for the same reason, which is only shown once. */
function taskErrors(tasks) {
  const reasons = new Map();
  for (const { id, error } of tasks.filter(({ error }) => error)) {
    const reason = JSON.stringify([error.summary, error.cause]);
    if (!reasons.has(reason)) reasons.set(reason, { error, ids: [] });
    reasons.get(reason).ids.push(id);
  }
  return [...reasons.values()].map(({ error, ids }) =>
    errorNotice(ids.length === 1 ? `Task ${ids[0]} has failed` : `Tasks ${ids.join(", ")} have failed`, error),
  );
}

function topics({ topics, foreign }) {
  if (!topics?.length) return null;
  return h(
    "section",
    {},
    h("h2", {}, "Topics"),
    h(
      "p",
      {},
      topics.map((topic, i) => [
        i > 0 ? ", " : "",
        foreign ? name(topic) : h("a", { href: address(["topics", topic]) }, name(topic)),
      ]),
    ),
  );
}

function settings({ connect, connector, config, may_alter: permitted }) {
  return h(
    "section",
    {},
    h(
      "div",
      { class: "bar-above" },
      h("h2", {}, "Settings"),
      actionLink("Edit settings", ["connect", connect, connector, "settings"], { permitted }),
    ),
    h(
      "ul",
      { class: "settings" },
      config.map(({ key, value, secret }) =>
        h(
          "li",
          { key },
          h(
            "div",
            { class: "setting" },
            h("span", {}, name(key)),
            h("span", { class: "value" }, secret ? h("span", { class: "quiet" }, "hidden") : name(value)),
          ),
        ),
      ),
    ),
  );
}
