// Compares two texts line by line. Pure functions.

/** More differences than this are shown as a replaced block, because the search would take too long. */
const EDITS_MAX = 1000;
/** Number of unchanged lines around each change. */
const CONTEXT = 3;

/**
 * The lines of both texts side by side: [{ before, after }]. Each part is { number, text }, or null if the line only
 * exists in the other text.
 */
export function compareLines(before, after) {
  let first = 0;
  while (first < before.length && first < after.length && before[first] === after[first]) first += 1;
  let same = 0;
  while (
    same < before.length - first &&
    same < after.length - first &&
    before[before.length - 1 - same] === after[after.length - 1 - same]
  )
    same += 1;
  const [old, young] = [before.slice(first, before.length - same), after.slice(first, after.length - same)];
  const line = (texts, i) => ({ number: i + 1, text: texts[i] });
  const both = (i, j) => ({ before: line(before, i), after: line(after, j) });
  const rows = Array.from({ length: first }, (_, i) => both(i, i));
  let [i, j] = [first, first];
  const flush = (toI, toJ) => {
    // Removed and added lines stand beside each other.
    for (; i < toI || j < toJ; i += 1, j += 1)
      rows.push({ before: i < toI ? line(before, i) : null, after: j < toJ ? line(after, j) : null });
    [i, j] = [toI, toJ];
  };
  for (const [x, y] of commonLines(old, young)) {
    flush(first + x, first + y);
    rows.push(both(i, j));
    i += 1;
    j += 1;
  }
  flush(before.length - same, after.length - same);
  for (; i < before.length; i += 1, j += 1) rows.push(both(i, j));
  return rows;
}

/** The positions of the longest common sequence of lines, by Myers' algorithm. Empty if there are too many differences. */
function commonLines(a, b) {
  const furthest = new Map([[1, 0]]);
  const history = [];
  for (let edits = 0; edits <= Math.min(a.length + b.length, EDITS_MAX); edits += 1) {
    history.push(new Map(furthest));
    for (let k = -edits; k <= edits; k += 2) {
      const down = k === -edits || (k !== edits && furthest.get(k - 1) < furthest.get(k + 1));
      let x = down ? furthest.get(k + 1) : furthest.get(k - 1) + 1;
      while (x < a.length && x - k < b.length && a[x] === b[x - k]) x += 1;
      furthest.set(k, x);
      if (x >= a.length && x - k >= b.length) return trace(history, a.length, b.length);
    }
  }
  return [];
}

/** Follows the search back to the beginning, and returns the positions of equal lines in ascending order. */
function trace(history, x, y) {
  const found = [];
  for (let edits = history.length - 1; edits >= 0; edits -= 1) {
    const furthest = history[edits];
    const k = x - y;
    const down = k === -edits || (k !== edits && furthest.get(k - 1) < furthest.get(k + 1));
    const fromK = down ? k + 1 : k - 1;
    const fromX = edits === 0 ? 0 : furthest.get(fromK);
    const fromY = edits === 0 ? 0 : fromX - fromK;
    while (x > fromX && y > fromY) {
      x -= 1;
      y -= 1;
      found.push([x, y]);
    }
    [x, y] = [fromX, fromY];
  }
  return found.reverse();
}

export const isChanged = ({ before, after }) => before?.text !== after?.text;

/** Replaces long unchanged parts by { hidden: number of lines }. */
export function withContext(rows) {
  const near = new Uint8Array(rows.length);
  rows.forEach((row, i) => isChanged(row) && near.fill(1, Math.max(i - CONTEXT, 0), i + CONTEXT + 1));
  const shown = [];
  rows.forEach((row, i) => {
    if (near[i]) shown.push(row);
    else if (shown.at(-1)?.hidden) shown.at(-1).hidden += 1;
    else shown.push({ hidden: 1 });
  });
  return shown;
}
