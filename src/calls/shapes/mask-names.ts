/** Programs put IDs and tokens into the names of tables, databases and hosts. These functions keep only the words. Pure. */

const LONGEST_NAME = 128;
const LONGEST_HOST_NAME = 253;
const LONGEST_WORD = 40;
/** `sha256` and `utf8mb4` are words, and `s1402` is not. */
const MOST_DIGITS_IN_WORD = 3;
const SHORTEST_RANDOM_LENGTH = 8;
/** The words of `getUserById` have 2.75 letters on average. Random letters change their case more often. */
const LEAST_LETTERS_PER_WORD = 2.6;

/** @param part has only letters and digits */
export function looksGenerated(part: string): boolean {
  if (part.length <= MOST_DIGITS_IN_WORD) return false;
  const numbers = part.match(/\d+/g) ?? [];
  if (part.length > LONGEST_WORD || numbers.join("").length > MOST_DIGITS_IN_WORD) return true;
  if (part.length < SHORTEST_RANDOM_LENGTH) return false;
  if (numbers.length > 1 || /^[\da-f]+$/i.test(part) || /[b-df-hj-np-tv-xz]{8}/i.test(part)) return true;
  const words = part.match(/[A-Z]?[a-z]+|[A-Z]+(?![a-z])|\d+/g) ?? [];
  return words.length * LEAST_LETTERS_PER_WORD > part.length;
}

/** `events_2027_01` becomes `events_?`, and `tmp_9f8a7c1e_x` becomes `tmp_?`. What is not a name becomes `?`. */
export function maskName(name: string): string {
  if (name.length > LONGEST_NAME || !/^[\p{L}\p{M}\d_$-]+$/u.test(name)) return "?";
  const folded = name.replaceAll(/(?<![^_-])\d{4,}(?:[_-]\d+)*(?![^_-])/g, "?");
  const generated = folded.matchAll(/[^_$?-]+/g).find(([part]) => looksGenerated(part));
  return generated === undefined ? folded : `${folded.slice(0, generated.index)}?`;
}

/** A label that looks generated becomes `*`. Returns undefined for what is not the name of a host. */
export function maskHostName(name: string): string | undefined {
  if (name.length > LONGEST_HOST_NAME || !/^[\w-]+(?:\.[\w-]+)*\.?$/.test(name)) return undefined;
  return name.replaceAll(/[^.]+/g, (label) => (label.split(/[_-]/).some(looksGenerated) ? "*" : label.toLowerCase()));
}
