// Moves replicas off a broker, with a preview of the target brokers and their disk usage.

import { post } from "../api.js";
import { bar, diskShare, fullest, NEARLY_FULL } from "../disks.js";
import { failureOf, form, perform, select, submitButton, valueOf } from "../form.js";
import { bytes, count, plural } from "../format.js";
import { heading } from "../heading.js";
import { notice, part } from "../notice.js";
import { preview, showPreview } from "../preview.js";
import { address } from "../route.js";
import { session } from "../session.js";
import { stuckNotice } from "../stuck.js";
import { table } from "../table.js";
import { name } from "../text.js";
import { h } from "../view.js";
import { fetchBrokers } from "./broker.js";

export const movePage = {
  title: (page) => `Move off broker ${page.parameters.id}`,
  load: (page, fetch) => ({ brokers: fetchBrokers(fetch) }),
  view: (page) => {
    const { id } = page.parameters;
    const partitions = selectedPartitions(page.query.partitions);
    const title = partitions ? `Move ${plural(partitions.length, "replica")} off broker ${id}` : `Drain broker ${id}`;
    const about = partitions
      ? "The replicas are first copied to other brokers, then deleted from this one. Clients are not affected."
      : "Moves the replicas of this broker to other brokers. It gets no new ones.";
    return [
      heading({ up: [`Broker ${id}`, ["brokers", id]], title, about }, page),
      part(page, "brokers", (list) => moveForm(page, list.items, partitions)),
    ];
  },
};

/** "orders:0,orders:1" as [{ topic, partition }]. Null means all replicas. */
function selectedPartitions(text) {
  if (!text) return null;
  return text.split(",").map((part) => {
    const colon = part.lastIndexOf(":");
    return { topic: part.slice(0, colon), partition: Number(part.slice(colon + 1)) };
  });
}

function moveForm(page, brokers, partitions) {
  const from = Number(page.parameters.id);
  const to = valueOf(page, "to") === "" ? null : Number(valueOf(page, "to"));
  const body = { broker: from, partitions, to };
  const plan = preview(page, "reassignments", body);
  const others = brokers.filter((broker) => broker.id !== from && broker.state === "up" && !broker.cordoned);
  const options = [
    ["", "Select automatically"],
    ...others.map((broker) => [String(broker.id), `Broker ${broker.id}${freeSpace(broker)}`]),
  ];
  const start = () =>
    perform(page, "move", async () => {
      const { moves_total: begun } = await post("reassignments", { ...body, execute: true });
      page.continueTo(address(["moves"], { begun }));
    });
  const refused = plan.pending || plan.value?.moves_total > 0 ? null : "There are no replicas to move";
  const remains = plan.value?.stuck.length > 0;
  return form(
    {},
    start,
    partitions && select(page, "to", "Target broker", options),
    showPreview(plan, (plan) => summary(plan, brokers, partitions === null)),
    failureOf(page, "move"),
    session.may_change &&
      h(
        "div",
        { class: "buttons" },
        submitButton(page, "move", partitions ? "Move replicas" : remains ? "Drain partly" : "Drain", {
          refused,
          quiet: remains,
        }),
        h("a", { class: "button", href: address(["brokers", page.parameters.id]) }, "Cancel"),
      ),
    (plan.value ?? plan.last)?.moves_total > 0 && moves(plan.value ?? plan.last),
  );
}

function freeSpace(broker) {
  const disk = fullest(broker.disks);
  return disk?.usable_bytes === undefined || disk.usable_bytes === null ? "" : `, ${bytes(disk.usable_bytes)} free`;
}

function summary(plan, brokers, isDrain) {
  return [
    plan.stuck.length > 0 &&
      stuckNotice(plan.stuck, isDrain && "The broker cannot be emptied. Add a broker first, or uncordon one."),
    isDrain && plan.stuck.length === 0 && h("p", {}, "When all replicas have been moved, you can remove the broker."),
    plan.moves_total === 0
      ? plan.stuck.length === 0 && notice("", "There are no replicas to move.")
      : [
          h("h2", {}, `${bytes(plan.bytes)} to copy`),
          plan.moves.length === plan.moves_total && disksAfterwards(plan.moves, brokers),
        ],
  ];
}

function moves(plan) {
  const columns = [
    { title: "Replica of", class: "main", cell: (move) => [name(move.topic), ` ${move.partition}`] },
    {
      title: "From broker",
      number: true,
      minor: true,
      cell: (move) => move.from.filter((id) => !move.to.includes(id)).join(", "),
    },
    { title: "To broker", number: true, cell: (move) => move.to.filter((id) => !move.from.includes(id)).join(", ") },
    { title: "Size", number: true, cell: (move) => bytes(move.bytes) },
  ];
  return [
    table({ label: "Planned moves", columns, rows: plan.moves, key: (move) => `${move.topic}:${move.partition}` }),
    plan.moves_total > plan.moves.length &&
      h("p", { class: "quiet" }, `And ${count(plan.moves_total - plan.moves.length)} more.`),
  ];
}

/** Disk usage of the affected brokers before and after the move. */
function disksAfterwards(moves, brokers) {
  const change = new Map();
  const add = (id, size) => change.set(id, (change.get(id) ?? 0) + size);
  for (const move of moves) {
    for (const id of move.to) if (!move.from.includes(id)) add(id, move.bytes ?? 0);
    for (const id of move.from) if (!move.to.includes(id)) add(id, -(move.bytes ?? 0));
  }
  const affected = brokers.filter((broker) => change.has(broker.id) && diskShare(fullest(broker.disks)) > 0);
  const percent = (share) => `${Math.round(share * 100)}%`;
  return h(
    "ul",
    { class: "afterwards" },
    affected.map((broker) => {
      const disk = fullest(broker.disks);
      const after = Math.min(Math.max(diskShare(disk) + change.get(broker.id) / disk.total_bytes, 0), 1);
      const level = after >= NEARLY_FULL ? "warn" : "";
      return h(
        "li",
        { key: broker.id },
        `Broker ${broker.id}`,
        bar(after, level),
        h("span", { class: level }, `${percent(diskShare(disk))} → ${percent(after)} full`),
      );
    }),
  );
}
