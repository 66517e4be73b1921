// The trash of the mock cluster. Tests can set `cluster.trashState` to "forbidden", or to a state of the API.

import { RequestError } from "./request-error.js";

const entry = (cluster, id, topic, reason, more) => ({
  id,
  topic,
  reason,
  deleted_at: cluster.started - 3_600_000,
  remaining_ms: 82_800_000,
  records: 1200,
  bytes: 480_000,
  is_complete: true,
  losses: [],
  former_limits: ["retention.ms=604800000"],
  groups: [],
  restore_configs: { "strom.restore.topic": topic, "strom.restore.trash": id },
  ...more,
});

export function trash(cluster, topic = undefined) {
  if (cluster.trashState === "forbidden") throw new RequestError(403, "forbidden", "the trash: not authorized");
  if (["below_level", "unsupported"].includes(cluster.trashState))
    throw new RequestError(501, "unsupported", "the trash: unsupported version");
  const entries = [
    entry(cluster, "b2", "orders", "expired", { is_complete: false, losses: ["partition 1 lacks offsets 0 to 99"] }),
    entry(cluster, "a1", "refunds-2025", "deleted", { groups: [{ group: "billing", is_restorable: true }] }),
  ];
  return { entries: entries.filter((entry) => [undefined, entry.topic].includes(topic)), problems: [], full_dirs: [] };
}

export const trashRetention = ({ trashState: state }) =>
  [undefined, "forbidden"].includes(state) ? { state: "enabled", retention_ms: 86_400_000 } : { state };
