// Shows the progress of moves between brokers, and can stop them.

import { post } from "../api.js";
import { bar } from "../disks.js";
import { confirmButton, failureOf } from "../form.js";
import { bytes, count, duration, plural } from "../format.js";
import { heading } from "../heading.js";
import { empty, notice, part } from "../notice.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { stuckNotice } from "../stuck.js";
import { table } from "../table.js";
import { name, visible } from "../text.js";
import { h } from "../view.js";

const SHOWN = 200;
/** The rules of the balancer that no user has requested. */
const AUTOMATIC_RULES = {
  repair: "to replace lost replicas. If you stop such a move, it starts again.",
  free_space: "to free disk space. If you stop such a move, it starts again.",
  balance: "to balance the brokers. If you stop such a move, it starts other ones.",
};
const SWITCH_OFF = "strom config alter --broker-defaults --set strom.balancer.mode=off";

export const movesPage = {
  title: () => "Moves",
  refreshEvery: 2000,
  load: (page, fetch) => ({ moves: fetch("reassignments"), cluster: fetch("cluster") }),
  view: (page) => [
    heading({ title: "Moves", actions: page.data.moves ? [stopAll(page, page.data.moves)] : [] }, page),
    failureOf(page),
    page.data.moves?.partitions.length > 0 && balancerNotice(automaticRule(page)),
    part(page, "moves", (moves) => [drains(moves.drains), partitions(page, moves.partitions, moves.drains)]),
  ],
};

const automaticRule = (page) => AUTOMATIC_RULES[page.data.cluster?.balancer?.rule];

const balancerNotice = (rule) =>
  rule !== undefined &&
  notice(
    "warn",
    h("p", {}, `The balancer has started moves ${rule}`),
    h("p", {}, "To stop all moves, first switch it off: ", h("code", {}, SWITCH_OFF)),
  );

function stopAll(page, moves) {
  const staysStopped = moves.partitions.length > 0 && automaticRule(page) === undefined;
  if (!session.may_change || !(staysStopped || moves.drains.some((drain) => drain.running))) return null;
  return confirmButton(page, "stop", "Stop all", {
    question: "Stop all moves?",
    sure: "Stop all",
    act: () => stop(page, null),
  });
}

async function stop(page, partitions) {
  await post("reassignments/cancel", { partitions });
  await page.load({ fresh: true });
}

function drains(drains) {
  return drains.map((drain) => {
    const done = drain.total - drain.left;
    const title =
      drain.left === 0
        ? `Broker ${drain.broker} is drained`
        : drain.running
          ? `Broker ${drain.broker} is being drained`
          : `The drain of broker ${drain.broker} has stopped`;
    return h(
      "section",
      { class: "card", key: drain.broker },
      h("h2", {}, h("a", { href: address(["brokers", String(drain.broker)]) }, title)),
      h(
        "div",
        { class: "metered wide" },
        bar(drain.total === 0 ? 1 : done / drain.total),
        `${count(done)} of ${plural(drain.total, "replica")} moved`,
      ),
      drain.left === 0 &&
        h(
          "p",
          { class: "quiet" },
          `You can now stop this broker and remove it with strom broker forget ${drain.broker}`,
        ),
      drain.running &&
        drain.needs_console &&
        notice(
          "warn",
          "In this cluster, the console runs the drain. ",
          "If the console stops or the cluster rejects your login, start the drain again to continue it.",
        ),
      drain.error && notice("bad", visible(drain.error)),
      stuckNotice(drain.stuck),
    );
  });
}

function partitions(page, moving, drains) {
  const begun = Number(page.query.begun);
  if (moving.length === 0 && drains.length === 0 && begun > 0)
    return notice("good", `${plural(begun, "partition")} moved. All replicas are in their new place.`);
  if (moving.length === 0) {
    return (
      drains.length === 0 &&
      empty(
        "Nothing is being moved",
        "To move replicas, select them on the page of a ",
        h("a", { href: address([]) }, "broker"),
        ".",
      )
    );
  }
  const share = (move) => (move.bytes > 0 ? Math.min(move.copied / move.bytes, 1) : 0);
  const columns = [
    {
      title: "Replica of",
      class: "main",
      cell: (move) =>
        h(
          "a",
          { class: "row", href: address(["topics", move.topic, "partitions"]) },
          name(move.topic),
          ` ${move.partition}`,
        ),
    },
    { title: "From broker", number: true, minor: true, cell: (move) => move.removing.join(", ") || "–" },
    { title: "To broker", number: true, minor: true, cell: (move) => move.adding.join(", ") || "–" },
    {
      title: "Copied",
      class: "disk",
      cell: (move) =>
        h(
          "span",
          { class: "metered" },
          bar(share(move)),
          move.bytes === null || move.copied === null
            ? "in progress"
            : `${bytes(Math.min(move.copied, move.bytes))} of ${bytes(move.bytes)}`,
        ),
    },
    session.may_change && {
      title: h("span", { class: "unseen" }, "Stop"),
      class: "pick",
      cell: (move) =>
        confirmButton(page, `stop ${move.topic}:${move.partition}`, "Stop", {
          question: "Stop this move?",
          act: () => stop(page, [{ topic: move.topic, partition: move.partition }]),
        }),
    },
  ];
  const left = timeLeft(page, moving);
  return h(
    "section",
    {},
    h(
      "h2",
      {},
      `Moving ${plural(moving.length, "partition")}`,
      left && h("span", { class: "quiet" }, `, about ${duration(left)} left`),
    ),
    table({
      label: "Moving partitions",
      columns,
      rows: moving.slice(0, SHOWN),
      key: (move) => `${move.topic}:${move.partition}`,
    }),
    moving.length > SHOWN && h("p", { class: "quiet" }, `And ${count(moving.length - SHOWN)} more.`),
  );
}

/** Estimated time until the moves finish, from the rate since the page was opened. Null while it is unknown. */
function timeLeft(page, moving) {
  const copied = moving.reduce((sum, move) => sum + (move.copied ?? 0), 0);
  const total = moving.reduce((sum, move) => sum + (move.bytes ?? 0), 0);
  const first = (page.state.first ??= { at: Date.now(), copied, total });
  const [elapsed, progress] = [Date.now() - first.at, copied - first.copied];
  if (first.total !== total || progress < 0) page.state.first = null;
  return elapsed > 3000 && progress > 0 ? ((total - copied) / progress) * elapsed : null;
}
