// The state of the cluster's backup, for pages that only mention it.

import { ago } from "./format.js";
import { fact } from "./heading.js";
import { address } from "./route.js";
import { h } from "./view.js";

/** A broker may have to list the whole backup to answer. */
const RELOAD_MS = 10_000;
/** A cluster without changes takes a restore point every hour. */
const UNCHANGED_MS = 3_900_000;

/** The backup, or null if there is none or the console cannot see it. */
export async function loadBackup(page, fetch) {
  if (Date.now() - page.state.backupLoaded < RELOAD_MS && "backup" in page.data) return page.data.backup;
  const backup = await fetch("backup").catch(() => null);
  page.state.backupLoaded = Date.now();
  return backup;
}

/** The age of the newest restore point. */
export function backupFact(backup, now) {
  if (!backup?.enabled) return null;
  if (backup.first_ms === 0) return fact("Backup", "No restore point yet", true);
  const isLate = now - backup.last_ms > UNCHANGED_MS + 3 * backup.interval_ms;
  return fact("Last restore point", h("a", { href: address(["restore"]) }, ago(backup.last_ms, now)), isLate);
}

/** Whether the backup is known to have the records of a topic. `configs` are those of the topic. */
export const isBackedUp = (backup, topic, configs) =>
  Boolean(backup?.enabled && backup.first_ms > 0 && !topic.internal) &&
  Boolean(configs?.some(({ key, value }) => key === "strom.backup.disable" && value?.toLowerCase() === "false"));
