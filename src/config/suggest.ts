/** Suggests the most similar word, for unknown keys, verbs and flags. */

const MAXIMUM_WORD_LENGTH = 64;

/** Returns the most similar candidate, if at most every third letter differs (or one, in a short word). */
export function suggest(word: string, candidates: Iterable<string>): string | undefined {
  if (word === "" || word.length > MAXIMUM_WORD_LENGTH) return undefined;
  const lowered = word.toLowerCase();
  let best: string | undefined;
  let bestDistance = Math.max(1, Math.floor(word.length / 3)) + 1;
  for (const candidate of candidates) {
    const distance = editDistance(lowered, candidate.toLowerCase());
    if (distance < bestDistance && distance < candidate.length) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best;
}

/** Other tools use these words for the same things. */
const usualWords: ReadonlyMap<string, string> = new Map([
  ["env", "environment"],
  ["envs", "environment"],
  ["cmd", "command"],
  ["args", "command"],
  ["ports", "publish"],
  ["replicas", "count"],
  ["mem", "memory"],
  ["mem_limit", "memory"],
  ["ram", "memory"],
]);

/** Like `suggest`, but also knows what other tools call a key. */
export function suggestKey(word: string, keys: readonly string[]): string | undefined {
  return keys.find((key) => key === usualWords.get(word.toLowerCase())) ?? suggest(word, keys);
}

/** Returns the choice that a word means. Case does not matter, and "warning" is the level "warn". */
export function findChoice<Word extends string>(choices: readonly Word[], word: string): Word | undefined {
  const lowered = word.toLowerCase();
  const spellings = [word, lowered, ...(lowered === "warning" ? ["warn"] : [])];
  return choices.find((choice) => spellings.includes(choice));
}

/** Number of insertions, deletions, substitutions and transpositions (optimal string alignment). */
export function editDistance(left: string, right: string): number {
  let twoAbove: number[] = [];
  let above = Array.from({ length: right.length + 1 }, (_, index) => index);
  for (let row = 1; row <= left.length; row++) {
    const current = [row];
    for (let column = 1; column <= right.length; column++) {
      const same = left[row - 1] === right[column - 1];
      let cost = Math.min(at(above, column) + 1, at(current, column - 1) + 1, at(above, column - 1) + (same ? 0 : 1));
      const swapped =
        row > 1 && column > 1 && left[row - 1] === right[column - 2] && left[row - 2] === right[column - 1];
      if (swapped) cost = Math.min(cost, at(twoAbove, column - 2) + 1);
      current.push(cost);
    }
    twoAbove = above;
    above = current;
  }
  return at(above, right.length);
}

function at(row: readonly number[], index: number): number {
  return row[index] ?? Number.POSITIVE_INFINITY;
}
