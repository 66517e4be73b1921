// Follows new messages of a topic.

import { ApiError, get } from "./api.js";
import { queryString } from "./route.js";

const MESSAGES_MAX = 200;

/** If no other reason is found, this is the most likely one. */
const tooMany = () =>
  new ApiError({
    error: "busy",
    message: "The live view could not be opened.",
    hint: "There may be too many open live views. Close one, then turn “Live” off and on again.",
  });

/** EventSource does not report why it was refused. A usual request with the same parameters fails for the same reason. */
const refusal = (topic, query) =>
  get(`${topic}/messages`, { ...query, limit: 1 }).then(tooMany, (error) => error);

/**
 * The newest messages come first. While `held` returns true, new messages stay in `waiting`, so that the list does not
 * move.
 */
export class Tail {
  /** `topic` is the path of the topic in the API. */
  constructor(topic, query, { changed, held }) {
    Object.assign(this, { messages: [], waiting: [], skipped: 0, connected: false, error: null, changed, held });
    this.source = new EventSource(`api/${topic}/tail${queryString(query)}`);
    this.source.onopen = () => this.update({ connected: true });
    this.source.onerror = async () => {
      const isClosed = this.source.readyState === EventSource.CLOSED;
      this.update({ connected: false, error: isClosed ? await refusal(topic, query) : null });
    };
    this.source.addEventListener("messages", (event) => this.receive(JSON.parse(event.data)));
    this.source.addEventListener("failed", (event) => {
      this.close();
      this.update({ connected: false, error: new ApiError(JSON.parse(event.data)) });
    });
  }

  update(state) {
    Object.assign(this, state);
    this.changed();
  }

  receive({ messages, skipped }) {
    const newest = messages.toSorted((a, b) => b.time - a.time || b.offset - a.offset);
    this.waiting = [...newest, ...this.waiting].slice(0, MESSAGES_MAX);
    this.skipped += skipped;
    if (!this.held()) this.show();
    this.changed();
  }

  /** Adds the waiting messages to the list. */
  show() {
    this.messages = [...this.waiting, ...this.messages].slice(0, MESSAGES_MAX);
    this.waiting = [];
    this.changed();
  }

  close() {
    this.source.close();
  }
}
