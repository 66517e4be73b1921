// Reads sizes and durations with units, such as "10 MiB" and "7d".

const SIZES = { "": 1, k: 1024, m: 1024 ** 2, g: 1024 ** 3, t: 1024 ** 4 };
const DURATIONS = { "": 1, ms: 1, s: 1000, m: 60_000, min: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 };

/** "10 MiB", "10m" or "500" as a number of bytes. Null if it is invalid. */
export const readSize = (text) => read(/^\s*(\d+(?:\.\d+)?)\s*([kmgt]?)(?:i?b)?\s*$/i, SIZES, text);

/** "7d", "1.5 h" or "500" as a number of milliseconds. Null if it is invalid. */
export const readDuration = (text) =>
  read(/^\s*(\d+(?:\.\d+)?)\s*(ms|s|min|m|h|d|w|)(?:ays?|ours?|inutes?|econds?|eeks?)?\s*$/i, DURATIONS, text);

function read(pattern, units, text) {
  const parts = pattern.exec(text);
  return parts ? Math.round(Number(parts[1]) * units[parts[2].toLowerCase()]) : null;
}

/**
 * The value of a setting without units: the cluster only accepts numbers. Other texts stay unchanged, so that the
 * cluster can reject them.
 */
export function settingValue(key, text) {
  const readUnit = key.endsWith(".ms") ? readDuration : key.endsWith("bytes") ? readSize : () => null;
  return String(readUnit(text) ?? text.trim());
}

/** What a setting accepts besides numbers. Null if it has no unit. */
export const unitHint = (key) =>
  key.endsWith(".ms")
    ? "Milliseconds, or with a unit: 12h, 7d"
    : key.endsWith("bytes")
      ? "Bytes, or with a unit: 10 MiB"
      : null;
