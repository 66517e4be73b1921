// Small lines that show how a value has changed in the last hour.

import { rate } from "./format.js";
import { h } from "./view.js";

/** Ten minutes. A shorter line ends at the right edge, instead of being stretched. */
const POINTS_MIN = 20;
const HEIGHT = 20;

/**
 * `points` can contain null for unknown values. `format` turns a value into text for screen readers. Values below
 * `small` look small, also if there are no larger ones.
 */
export function trendLine(points, format, { large = false, small = 0 } = {}) {
  const known = points.filter((value) => value !== null);
  const highest = Math.max(...known, 0);
  const cssClass = large ? "trend large" : "trend";
  if (highest === 0) return h("span", { class: cssClass });
  const scale = Math.max(highest, small);
  const width = Math.max(points.length, POINTS_MIN);
  return h(
    "svg",
    {
      class: cssClass,
      viewBox: `0 0 ${width} ${HEIGHT}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": `In the last hour: ${format(Math.min(...known))} to ${format(highest)}`,
    },
    h("path", {
      class: "curve",
      d: linePath(points, width, (value) => HEIGHT - 1 - (value / scale) * (HEIGHT - 2)),
    }),
  );
}

/** Each point ends one unit after the previous one. The first one begins with a flat line, so that it is visible. */
function linePath(points, width, y) {
  const first = width - points.length;
  let path = "";
  points.forEach((value, i) => {
    if (value === null) return;
    const at = y(value).toFixed(1);
    const continues = i > 0 && points[i - 1] !== null;
    path += continues ? `L${first + i + 1} ${at}` : `M${first + i} ${at}h1`;
  });
  return path;
}

/** The columns of a table for the records that are written to topics or brokers. */
export const writtenColumn = {
  title: "Written",
  sort: "records_per_second",
  down: true,
  number: true,
  cell: (row) => h("span", { class: row.records_per_second > 0 ? null : "quiet" }, rate(row.records_per_second)),
};
export const trendColumn = { title: "Trend", class: "trend-cell", cell: (row) => trendLine(row.trend, rate) };
