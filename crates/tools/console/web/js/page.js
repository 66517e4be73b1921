// The page on the screen: its data, its state and its refresh timer.
//
// A page's definition is { title, load, view, refreshEvery, enter }:
//   title(page)       title of the browser tab
//   load(page, fetch) requests for its data: { brokers: fetch("brokers") }; each part is shown when it arrives,
//                     and the first one is the main part
//   view(page)        description of the content
//   refreshEvery      refresh interval in milliseconds; without it, the page does not refresh automatically
//   enter(page)       called when the page opens and when its query changes

import { get, serverTime } from "./api.js";
import { address, parse } from "./route.js";

const SLOWEST_REFRESH_MS = 10_000;
/** After this time without a response, old data is no longer presented as current. */
const LATE_MS = 3000;
/** Data is old from the first age, until it is younger than the second. The gap keeps the notice from flickering. */
const [OLD_MS, CURRENT_MS] = [10_000, 5000];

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
    /** The parts whose data is old, because the cluster responds slowly. */
    this.old = new Set();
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
    this.loading?.abort();
    this.loading = new AbortController();
    this.pending = new Map();
    await this.refresh(fresh);
  }

  /** A late part does not delay the next refresh of the others. Its request is not repeated while it is pending. */
  async refresh(fresh = false) {
    clearTimeout(this.timer);
    const [{ signal }, pending] = [this.loading, this.pending];
    const fetch = (path, query = {}) => {
      const key = JSON.stringify([path, query]);
      const request = () => get(path, { ...query, fresh: fresh ? "true" : null }, signal);
      if (!pending.has(key))
        pending.set(
          key,
          request().finally(() => pending.delete(key)),
        );
      return pending.get(key);
    };
    const parts = Object.entries(this.definition.load?.(this, fetch) ?? {});
    const received = Promise.all(parts.map(([part, answer]) => this.receive(part, answer, signal)));
    let timer;
    await Promise.race([received, new Promise((late) => (timer = setTimeout(late, LATE_MS)))]);
    clearTimeout(timer);
    if (!signal.aborted) {
      // Only the main part counts, because some clusters never have the others.
      this.failedLoads = parts[0]?.[0] in this.failures ? this.failedLoads + 1 : 0;
      this.waitForNext();
    }
    await received;
  }

  async receive(part, answer, signal) {
    const timer = setTimeout(() => {
      this.late.add(part);
      this.checkAge(part);
      this.redraw();
    }, LATE_MS);
    try {
      const value = await answer;
      if (signal.aborted) return;
      this.data[part] = value;
      delete this.failures[part];
      this.checkAge(part);
    } catch (error) {
      if (signal.aborted) return;
      if (error.kind === undefined) console.error(error);
      this.failures[part] = error;
    } finally {
      clearTimeout(timer);
      this.late.delete(part);
    }
    this.redraw();
  }

  checkAge(part) {
    const age = serverTime() - (this.data[part]?.as_of ?? Infinity);
    if (age > OLD_MS) this.old.add(part);
    else if (age < CURRENT_MS) this.old.delete(part);
  }

  waitForNext() {
    const every = this.definition.refreshEvery;
    if (every === undefined) return;
    const pause = Math.min(every * 2 ** this.failedLoads, Math.max(every, SLOWEST_REFRESH_MS));
    this.timer = setTimeout(() => (document.hidden ? this.waitForNext() : this.refresh()), pause);
  }

  /** The address of this page with changes to its query. */
  addressWith(query) {
    return address(this.path, { ...this.query, ...query });
  }

  /** Whether the user is still on this page. The address changes before the `hashchange` event calls leave(). */
  isShown() {
    return !this.left.signal.aborted && address(parse(location.hash).path) === address(this.path);
  }

  /** Opens the next page after a change, unless the user has left this one in the meantime. */
  continueTo(next) {
    if (this.isShown()) location.hash = next;
  }

  leave() {
    this.left.abort();
    this.loading?.abort();
    clearTimeout(this.timer);
  }
}
