// What the trash would do with a topic's records, for the pages that delete them.

import { path } from "./api.js";
import { duration } from "./format.js";
import { address } from "./route.js";
import { h } from "./view.js";

const NOT_KEPT = {
  lacks_room: "The trash may not keep the records, because the disks are too full.",
  disabled: "The trash does not keep the records (strom.trash.retention.ms=0, or an internal topic).",
  below_level: "The trash does not keep the records. It needs feature level 10.",
  unknown: "The cluster has not reported whether the records can be restored from a trash.",
};

export const loadTrashRetention = (page, fetch) =>
  fetch(path`topics/${page.parameters.topic}/trash-retention`).catch(() => ({ state: "unknown" }));

/** Whether deleted records are known not to enter the trash. */
export const skipsTrash = (retention) => ["disabled", "below_level", "unsupported"].includes(retention?.state);

/** Shows nothing for Kafka and older versions of Strom. */
export function trashNote(retention, topic) {
  if (retention?.state !== "enabled") return retention?.state in NOT_KEPT && h("p", {}, NOT_KEPT[retention.state]);
  return h(
    "p",
    {},
    `The trash keeps the records for up to ${duration(retention.retention_ms)}, while the disks have spare space. An administrator can `,
    h("a", { href: address(["restore"], { topic }) }, "restore them"),
    ", or destroy them with ",
    h("code", {}, "strom trash purge"),
    ".",
  );
}
