// Formats numbers, sizes and times. Unknown values (null) become a dash.

const UNKNOWN = "–";
const grouped = new Intl.NumberFormat("en");
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

const known = (value) => value !== null && value !== undefined;

/** 1234567 as "1,234,567". */
export const count = (number) => (known(number) ? grouped.format(number) : UNKNOWN);

/** 3 and "partition" as "3 partitions". */
export const plural = (number, noun, nouns = `${noun}s`) => `${count(number)} ${number === 1 ? noun : nouns}`;

/** Bytes as "1.21 GiB". */
export function bytes(size) {
  if (!known(size)) return UNKNOWN;
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let unit = 0;
  let scaled = size;
  while (Math.abs(scaled) >= 1000 && unit < units.length - 1) {
    scaled /= 1024;
    unit += 1;
  }
  return `${short.format(scaled)} ${units[unit]}`;
}

/** Milliseconds as "3 min", in the largest unit that is not zero. */
export function duration(milliseconds) {
  if (!known(milliseconds)) return UNKNOWN;
  const units = [
    ["day", 86_400_000],
    ["h", 3_600_000],
    ["min", 60_000],
    ["s", 1000],
  ];
  for (const [unit, length] of units) {
    if (milliseconds < length) continue;
    const rounded = Math.round(milliseconds / length);
    return unit === "day" ? plural(rounded, "day") : `${rounded} ${unit}`;
  }
  return `${Math.round(milliseconds)} ms`;
}

const JUST_NOW_MS = 10_000;

/** The time between two points in time, as "3 min ago". */
export function ago(milliseconds, now) {
  if (!known(milliseconds)) return UNKNOWN;
  return now - milliseconds < JUST_NOW_MS ? "just now" : `${duration(now - milliseconds)} ago`;
}

/** A point in time in the browser's time zone, as "2026-03-01 14:05:09.120". */
export function time(milliseconds) {
  if (!known(milliseconds) || milliseconds < 0) return UNKNOWN;
  const date = new Date(milliseconds);
  if (Number.isNaN(date.getTime())) return `${milliseconds} ms`;
  const pad = (number, digits = 2) => String(number).padStart(digits, "0");
  const day = `${date.getFullYear()}-${pad(date.getMonth() + 1)}-${pad(date.getDate())}`;
  return `${day} ${pad(date.getHours())}:${pad(date.getMinutes())}:${pad(date.getSeconds())}.${pad(date.getMilliseconds(), 3)}`;
}

/** The browser's time zone at a point in time, as "UTC+1" or "UTC−3:30". */
export function zone(milliseconds = Date.now()) {
  const offset = -new Date(milliseconds).getTimezoneOffset();
  if (!offset) return "UTC";
  const [hours, minutes] = [Math.floor(Math.abs(offset) / 60), Math.abs(offset) % 60];
  return `UTC${offset < 0 ? "−" : "+"}${hours}${minutes > 0 ? `:${String(minutes).padStart(2, "0")}` : ""}`;
}

/** A point in time for lists: without the date if it is today, otherwise without milliseconds. */
export function shortTime(milliseconds) {
  const text = time(milliseconds);
  return text.slice(0, 10) === time(Date.now()).slice(0, 10) ? text.slice(11) : text.slice(0, 19);
}

/** A point in time in the format of datetime-local fields. Empty if it is invalid. */
export function fieldTime(milliseconds) {
  const date = new Date(milliseconds);
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime()) ? "" : local.toISOString().slice(0, 19);
}

/** The time of day, as "14:05:09". */
export const clock = (milliseconds) => time(milliseconds).slice(11, 19);

/** A rate as "1,200/s". */
export const rate = (perSecond) =>
  known(perSecond)
    ? `${count(Math.abs(perSecond) >= 10 ? Math.round(perSecond) : Number(perSecond.toFixed(1)))}/s`
    : UNKNOWN;

/** A rate as "1.21 MiB/s". */
export const byteRate = (perSecond) => (known(perSecond) ? `${bytes(perSecond)}/s` : UNKNOWN);
