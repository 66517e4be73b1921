// Saves the messages on the screen as a file.

import { csv, json } from "./text.js";

function save(fileName, type, content) {
  const url = URL.createObjectURL(new Blob([content], { type }));
  const link = document.createElement("a");
  link.href = url;
  link.download = fileName;
  link.click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}

export const saveJson = (topic, messages) => save(`${topic}.json`, "application/json", `${json(messages)}\n`);

/** Saves one line per message. Keys and values are truncated as in the list, and binary data is in hex. */
export function saveCsv(topic, messages) {
  const text = (content) => content?.text ?? null;
  const rows = messages.map((message) => [
    message.partition,
    message.offset,
    message.time === null ? null : new Date(message.time).toISOString(),
    text(message.key),
    text(message.value),
    message.headers.map((header) => `${header.name}=${text(header.value) ?? ""}`).join("; "),
    message.transaction,
  ]);
  const titles = ["partition", "offset", "time", "key", "value", "headers", "transaction"];
  save(`${topic}.csv`, "text/csv", csv([titles, ...rows]));
}
