// Shows disk usage.

import { bytes } from "./format.js";
import { visible } from "./text.js";
import { h } from "./view.js";

/** Used share of a disk that causes a warning. */
export const NEARLY_FULL = 0.85;

/** Used share of a disk, from 0 to 1. 0 if it is unknown. */
export const diskShare = (disk) => (disk?.total_bytes > 0 ? 1 - disk.usable_bytes / disk.total_bytes : 0);

/** The disk with the largest used share. */
export const fullest = (disks) =>
  disks?.reduce((worst, disk) => (diskShare(disk) > diskShare(worst) ? disk : worst), disks[0]) ?? null;

/** A bar with the used share and the size of a disk. */
export function diskMeter(disk, error = null) {
  if (error || disk?.error) return h("span", { class: "bad" }, visible(error ?? disk.error));
  if (!(disk?.total_bytes > 0)) return h("span", { class: "quiet" }, "–");
  const share = diskShare(disk);
  const level = share >= 0.95 ? "bad" : share >= NEARLY_FULL ? "warn" : "";
  return h(
    "span",
    { class: "metered", title: disk.path && visible(disk.path) },
    bar(share, level),
    h("span", { class: level }, `${Math.round(share * 100)}% of ${bytes(disk.total_bytes)}`),
  );
}

/** A bar filled to `share`. Screen readers skip it, because there is always a text beside it. */
export const bar = (share, level = "") =>
  h("span", { class: `bar ${level}`, "--share": Math.min(Math.max(share, 0), 1), "aria-hidden": "true" });
