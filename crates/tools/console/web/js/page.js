// The page on the screen: its data, its state and its refresh timer.
//
// A page's definition is { title, load, view, refreshEvery, enter }:
//   title(page)       title of the browser tab
//   load(page, fetch) requests for its data: { brokers: fetch("brokers") }; each part is shown when it arrives
//   view(page)        description of the content
//   refreshEvery      refresh interval in milliseconds; without it, the page does not refresh automatically
//   enter(page)       called when the page opens and when its query changes

import { get } from "./api.js";
import { address } from "./route.js";

const SLOWEST_REFRESH_MS = 30_000;
/** After this time without a response, old data is no longer presented as current. */
const LATE_MS = 3000;

export class Page {
  constructor(definition, route, draw) {
    this.definition = definition;
    this.parameters = route.parameters;
    this.path = route.path;
    this.query = route.query;
    this.draw = draw;
    this.data = {};
    this.failures = {};
    /** The parts whose response is late. */
    this.late = new Set();
    /** The parts that can show an error, from top to bottom. part() in notice.js adds them. */
    this.shownParts = new Set();
    this.state = {};
    this.left = new AbortController();
    this.failedLoads = 0;
  }

  /** Draws the page and starts to load its data. */
  async start() {
    this.definition.enter?.(this);
    this.redraw();
    await this.load();
  }

  /** Changes the query. The old data stays on the screen until the new data arrives. */
  async changeQuery(query) {
    this.query = query;
    await this.start();
  }

  /** Redraws the page after the current task. Several calls only redraw once. */
  redraw() {
    if (this.drawing || this.left.signal.aborted) return;
    this.drawing = true;
    queueMicrotask(() => {
      this.drawing = false;
      if (!this.left.signal.aborted) this.draw();
    });
  }

  /** Loads all parts. After a change, set `fresh` to bypass the server's cache. */
  async load({ fresh = false } = {}) {
    clearTimeout(this.timer);
    this.loading?.abort();
    const loading = new AbortController();
    this.loading = loading;
    const fetch = (path, query = {}) => get(path, { ...query, fresh: fresh ? "true" : null }, loading.signal);
    const parts = Object.entries(this.definition.load?.(this, fetch) ?? {});
    const outcomes = await Promise.all(parts.map(([part, answer]) => this.receive(part, answer, loading.signal)));
    if (loading.signal.aborted) return;
    this.failedLoads = outcomes.every(Boolean) ? 0 : this.failedLoads + 1;
    this.waitForNext();
  }

  async receive(part, answer, signal) {
    const timer = setTimeout(() => {
      this.late.add(part);
      this.redraw();
    }, LATE_MS);
    try {
      const value = await answer;
      if (signal.aborted) return true;
      this.data[part] = value;
      delete this.failures[part];
    } catch (error) {
      if (signal.aborted) return true;
      if (error.kind === undefined) console.error(error);
      this.failures[part] = error;
    } finally {
      clearTimeout(timer);
      this.late.delete(part);
    }
    this.redraw();
    return !(part in this.failures);
  }

  waitForNext() {
    const every = this.definition.refreshEvery;
    if (every === undefined) return;
    const pause = Math.min(every * 2 ** this.failedLoads, Math.max(every, SLOWEST_REFRESH_MS));
    this.timer = setTimeout(() => (document.hidden ? this.waitForNext() : this.load()), pause);
  }

  /** The address of this page with changes to its query. */
  addressWith(query) {
    return address(this.path, { ...this.query, ...query });
  }

  leave() {
    this.left.abort();
    this.loading?.abort();
    clearTimeout(this.timer);
  }
}
