// Shows replicas that cannot be moved, grouped by reason.

import { plural } from "./format.js";
import { notice } from "./notice.js";
import { name, visible } from "./text.js";
import { h } from "./view.js";

const SHOWN_MAX = 10;

/** `stuck` is a list of { topic, partition, reason }. `consequence` is shown first. */
export function stuckNotice(stuck, consequence = null) {
  if (stuck.length === 0) return null;
  const reasons = new Map(stuck.map(({ reason }) => [reason, []]));
  for (const replica of stuck) reasons.get(replica.reason).push(replica);
  return notice(
    "warn",
    h("strong", {}, consequence || `${plural(stuck.length, "replica")} cannot be moved`),
    consequence && h("p", {}, `${plural(stuck.length, "replica")} cannot be moved:`),
    h(
      "ul",
      {},
      [...reasons].map(([reason, those]) =>
        h(
          "li",
          {},
          `${visible(reason)}: `,
          those
            .slice(0, SHOWN_MAX)
            .flatMap(({ topic, partition }, i) => [i > 0 ? ", " : "", name(topic), ` ${partition}`]),
          those.length > SHOWN_MAX && ` and ${those.length - SHOWN_MAX} more`,
        ),
      ),
    ),
  );
}
