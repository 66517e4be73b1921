// A chart of rates over the last hour, with a legend that shows the values at the pointer.

import { clock } from "./format.js";
import { h } from "./view.js";

const WIDTH = 1000;
const HEIGHT = 100;
/** Keeps the lines below the label of the scale. */
const HEADROOM = 1.15;
/** A young history begins near the right edge, instead of being stretched. */
const SHORTEST_MS = 5 * 60_000;
const PERIODS_MIN = [5, 15, 60];

const minutesOf = (page) => page.state.minutes ?? PERIODS_MIN.at(-1);

/** Selects the period of all charts on the page. */
export function periodButtons(page) {
  const button = (minutes) => {
    const onclick = () => {
      page.state.minutes = minutes;
      page.redraw();
    };
    const isSelected = minutes === minutesOf(page);
    return h("button", { type: "button", "aria-pressed": String(isSelected), onclick }, `${minutes} min`);
  };
  return h("span", { class: "ways", role: "group", "aria-label": "Period" }, PERIODS_MIN.map(button));
}

/** Leaves out the points before the period, so that an earlier burst does not set the scale. */
function withinPeriod(chart, minutes) {
  const skipped = chart.times.filter((time) => time <= chart.times.at(-1) - minutes * 60_000).length;
  return {
    ...chart,
    since: chart.times[skipped - 1] ?? chart.since,
    times: chart.times.slice(skipped),
    series: chart.series.map((one) => ({ ...one, points: one.points.slice(skipped) })),
  };
}

/**
 * `chart` is { title, since, times, series, format, base }.
 * `series` are { name, now, points, class }, and `times` are the ends of the points. `format` turns a value into text, and
 * `base` is the factor between its units. `page.state.pointer` is the pointer's position, from 0 to 1.
 */
export function rateChart(page, chart) {
  const { title, since, times, series, format, base = 1000 } = withinPeriod(chart, minutesOf(page));
  const end = times.at(-1) ?? 0;
  const begin = Math.min(since ?? end, end - SHORTEST_MS);
  const x = (time) => (((time - begin) / (end - begin)) * WIDTH).toFixed(1);
  const highest = ceiling(Math.max(...series.flatMap(({ points }) => points), 0) * HEADROOM, base);
  const y = (value) => (HEIGHT - (value / highest) * HEIGHT).toFixed(1);
  const lines = series.map(({ points }) => linePath(since, times, points, x, y));
  const pointAt = (pointer) => {
    const found = times.findIndex((time) => time >= begin + pointer * (end - begin));
    return pointer === null || found === -1 ? null : found;
  };
  const selected = pointAt(page.state.pointer ?? null);
  const point = (pointer) => {
    page.state.pointer = pointer;
    if (pointAt(pointer) !== selected) page.redraw();
  };
  const followPointer = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    point((event.clientX - box.left) / box.width);
  };
  return h(
    "figure",
    { class: "chart" },
    h(
      "figcaption",
      {},
      h("h2", {}, title),
      series.map((one) => legend(one, selected, format)),
      selected !== null && h("span", { class: "quiet" }, `at ${clock(times[selected])}`),
    ),
    h(
      "div",
      { class: "plot", onpointermove: followPointer, onpointerleave: () => point(null) },
      h(
        "svg",
        {
          viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
          preserveAspectRatio: "none",
          role: "img",
          "aria-label": `${title} in the last ${minutesOf(page)} minutes. ${series.map((one) => range(one, format)).join(" ")}`,
        },
        h("path", { key: "area", class: "area", d: areaPath(lines[0]) }),
        h("path", { key: "grid", class: "grid", d: `M0 0H${WIDTH}M0 ${HEIGHT / 2}H${WIDTH}` }),
        series.map(({ name, class: cssClass }, i) => h("path", { key: name, class: `curve ${cssClass}`, d: lines[i] })),
        selected !== null && h("path", { key: "selected", class: "selected", d: `M${x(times[selected])} 0V${HEIGHT}` }),
      ),
      h("span", { class: "scale" }, format(highest)),
      h("span", { class: "scale half" }, format(highest / 2)),
      times.length === 0 && h("span", { class: "measuring" }, "Measuring …"),
    ),
    h("div", { class: "axis" }, h("span", {}, times.length > 0 && clock(begin).slice(0, 5)), h("span", {}, "now")),
  );
}

/** The current value of a line, or the one at the selected point. */
function legend({ name, now, points, class: cssClass }, selected, format) {
  const value = selected === null ? now : points[selected];
  return h("span", { class: `legend ${cssClass}` }, h("strong", {}, value === null ? "–" : format(value)), ` ${name}`);
}

/** The lowest and highest value of a line, for screen readers. */
function range({ name, points }, format) {
  const known = points.filter((value) => value !== null);
  return known.length === 0 ? "" : `${format(Math.min(...known))} to ${format(Math.max(...known))} ${name}.`;
}

/** Unknown values (null) leave a gap. */
function linePath(since, times, points, x, y) {
  let path = "";
  points.forEach((value, i) => {
    if (value === null) return;
    const continues = i > 0 && points[i - 1] !== null;
    path += continues ? "L" : `M${x(i > 0 ? times[i - 1] : since)} ${y(value)}L`;
    path += `${x(times[i])} ${y(value)}`;
  });
  return path;
}

/** The area below each part of a line. */
const areaPath = (line) =>
  line
    .split("M")
    .slice(1)
    .map((part) => {
      const [first, last] = [part.split(" ")[0], part.split("L").at(-1).split(" ")[0]];
      return `M${first} ${HEIGHT}L${part}L${last} ${HEIGHT}Z`;
    })
    .join("");

/** The next round number in the unit of the value, so that the scale rarely changes. */
function ceiling(value, base) {
  if (value <= 10) return 10;
  const unit = base ** Math.floor(Math.log(value) / Math.log(base));
  const power = unit * 10 ** Math.floor(Math.log10(value / unit));
  return [1, 1.5, 2, 3, 4, 5, 6, 8, 10].map((factor) => factor * power).find((round) => round >= value) ?? value;
}
