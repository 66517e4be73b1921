// Converts between the fields of the form for new messages and requests of the API. Pure functions.

import { WRITABLE_FORMATS } from "./formats.js";

const BY_SUBJECT = "subject:";

/**
 * The fields for a key or value: { text, format, type, isFixed }. `content` is that of a message to send again, or undefined.
 * `selected` is the format in which the content is shown. If `isFixed` is set, the part can only be sent unchanged.
 */
export function draftOf(which, content, selected, subjects) {
  const own = subjects.find((subject) => subject.part === which);
  if (content === undefined)
    return { text: "", format: own ? BY_SUBJECT + own.subject : "text", type: "", isFixed: false };
  const draft = { text: content?.text ?? "", format: "text", type: "", isFixed: false };
  if (content === null) return draft;
  // The text of these differs from the data, so an edited text would replace what it does not show.
  const isPartial = content.cut || content.masked || content.format === "hidden" || content.text.includes("\ufffd");
  if (isPartial) return { ...draft, isFixed: true };
  if (content.schema_id !== null) {
    const subject = subjects.find(({ id }) => id === content.schema_id) ?? own;
    const isKnown = subject !== undefined && content.schema !== null;
    if (!isKnown) return { ...draft, isFixed: true };
    const type = content.format === "protobuf" ? content.schema.name : "";
    return { ...draft, format: BY_SUBJECT + subject.subject, type };
  }
  if (selected?.includes(":")) return { ...draft, format: selected };
  if (content.format === "hex") return { ...draft, text: `0x${content.text}`, format: "hex" };
  if (content.format === "json") return draft;
  const isWritable = WRITABLE_FORMATS.some(([format]) => format === content.format);
  return { ...draft, format: content.format, isFixed: !isWritable };
}

/** A key or value for the API. Unchanged parts of a message to send again keep their bytes. */
export function payloadOf({ text, format, type }, original) {
  const isSame = original && text === original.text && format === original.format && type === original.type;
  if (isSame || original?.isFixed) return "original";
  if (format === "text") return { text };
  if (!format.startsWith(BY_SUBJECT)) return { formatted: { text, format } };
  return { registered: { json: text, subject: format.slice(BY_SUBJECT.length), message_type: type || null } };
}

/** Why a text that begins like JSON is not valid JSON. Null if it is valid, or usual text. */
export function jsonMistake(text) {
  if (!/^\s*[[{]/.test(text)) return null;
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    return error.message;
  }
}

/** Converts lines of "name: value" to headers of the API. */
export const headersOf = (text) =>
  text
    .split("\n")
    .filter((line) => line.trim() !== "")
    .map((line) => {
      const [name, value] = line.split(/:\s?(.*)/s);
      return { name: name.trim(), value: value === undefined ? null : { text: value } };
    });

/** The opposite of headersOf. Null if the headers cannot be written in lines. */
export function headerLines(headers, total) {
  const isText = ({ name, value }) =>
    !/[:\n]|^\s|\s$/.test(name) && (value === null || (!value.cut && value.format !== "hex" && !value.text.includes("\n")));
  if (headers.length < total || !headers.every(isText)) return null;
  return headers.map(({ name, value }) => (value === null ? name : `${name}: ${value.text}`)).join("\n");
}
