// Parses lists of partitions.

const COUNT_MAX = 100_000;

/** "0, 3-5" as [0, 3, 4, 5]. Null if the text is empty or invalid. */
export function partitionNumbers(text) {
  const numbers = new Set();
  for (const part of text.split(",")) {
    const range = /^\s*(\d{1,9})\s*(?:-\s*(\d{1,9})\s*)?$/.exec(part);
    if (!range) return null;
    const [first, last] = [Number(range[1]), Number(range[2] ?? range[1])];
    if (last < first || last - first >= COUNT_MAX) return null;
    for (let number = first; number <= last; number += 1) numbers.add(number);
  }
  return [...numbers].sort((a, b) => a - b);
}
