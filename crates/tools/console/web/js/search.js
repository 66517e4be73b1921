// Searches a topic's messages with several requests, until a page is full.

import { get } from "./api.js";

const PAGE_SIZE = 50;
const TIMEOUT_MS = 60_000;

/** A search and its results so far. `changed` is called after each response. */
export class Search {
  constructor(path, query, changed) {
    Object.assign(this, {
      path,
      query,
      changed,
      messages: [],
      cursor: null,
      end: false,
      records: 0,
      unavailable: [],
      running: false,
      error: null,
      stopped: new AbortController(),
    });
  }

  /** Continues until another page is full, the search is complete, or a minute has passed. */
  async more() {
    if (this.running || this.end) return;
    const { signal } = this.stopped;
    const [wanted, until] = [this.messages.length + PAGE_SIZE, Date.now() + TIMEOUT_MS];
    this.running = true;
    this.error = null;
    try {
      while (!this.end && this.messages.length < wanted && Date.now() < until) {
        await this.step(wanted - this.messages.length, signal);
      }
    } catch (error) {
      if (!signal.aborted) this.error = error;
    }
    this.running = false;
    this.changed();
  }

  async step(limit, signal) {
    const found = await get(this.path, { ...this.query, limit, cursor: this.cursor }, signal);
    this.messages.push(...found.messages);
    this.records += found.scanned.records;
    this.unavailable = found.unavailable;
    this.end = found.end || found.cursor === null;
    this.cursor = found.cursor;
    this.changed();
  }

  /** Pauses the search. more() continues at the same position. */
  pause() {
    this.stopped.abort();
    this.stopped = new AbortController();
  }

  close() {
    this.stopped.abort();
  }
}
