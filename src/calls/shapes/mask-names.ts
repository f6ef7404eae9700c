/** Programs put IDs and tokens into paths, and into the names of tables, databases and hosts. Only words stay. Pure. */
import { wordLikenessBits } from "./word-likeness.ts";

const LONGEST_NAME = 128;
const LONGEST_HOST_NAME = 253;
/** `sha256` and `utf8mb4` are words, and `s1402` is not. */
const MOST_DIGITS_IN_WORD = 3;
/** The letters of a shorter text say too little. */
const SHORTEST_TOKEN_LENGTH = 8;

/**
 * - `strict`: Values can stand in this place, as in a path, so only what is clearly a name stays. Of random tokens, that
 *   is fewer than 1 in 1,000 with eight small letters, and far fewer with any other length or alphabet.
 * - `lenient`: Only programmers choose the text, and they abbreviate, as in `relnamespace`. What is clearly random goes.
 */
export type Strictness = "strict" | "lenient";
const LEAST_BITS: Readonly<Record<Strictness, number>> = { strict: 4, lenient: -8 };

/** `ORD-4711` and `eu-west-1` have a number beside their words. */
const SEPARATE_NUMBER = /(?<![a-z\d])\d{1,6}[-_.]|[-_.]\d{1,6}(?![a-z\d])/i;
/** The slashes and hyphens of Base64 cut a token into short pieces, which still mix their kinds of characters. */
const MIXED = /[a-z].*[A-Z]|[A-Z].*[A-Z\d].*[a-z]|[A-Z].*[a-z].*\d|^(?=.{5}).*\d[-_]?[a-zA-Z]/;
/** Programs reach real services under these. Other domains, such as `.test`, are made up. */
const REGISTERED_DOMAIN = /[^.]+\.(?:com|net|org|dev|app|cloud|[a-z]{2})\.?$/i;

/** @param text may have separators, and then each part must pass by itself too */
export function looksGenerated(text: string, strictness: Strictness): boolean {
  if (/^[a-z]*$/.test(text)) return isUnlikely(text, strictness);
  const rest = text.replace(SEPARATE_NUMBER, "");
  const parts = rest.split(/[-_.,:~$]/);
  const hasManyDigits = (part: string): boolean => part.replaceAll(/\D/g, "").length > MOST_DIGITS_IN_WORD;
  if (parts.some((part) => hasManyDigits(part) || isUnlikely(part, strictness))) return true;
  if (parts[0] === text || text.length < SHORTEST_TOKEN_LENGTH) return false;
  return wordLikenessBits(rest) < LEAST_BITS[rest.length < SHORTEST_TOKEN_LENGTH ? "lenient" : strictness];
}

function isUnlikely(text: string, strictness: Strictness): boolean {
  if (text.length >= SHORTEST_TOKEN_LENGTH) return wordLikenessBits(text) < LEAST_BITS[strictness];
  return strictness === "strict" && MIXED.test(text) && wordLikenessBits(text) < LEAST_BITS.lenient;
}

/** `events_2027_01` becomes `events_?`, and `tmp_9f8a7c1e_x` becomes `tmp_?`. What is not a name becomes `?`. */
export function maskName(name: string, strictness: Strictness = "strict"): string {
  if (name.length > LONGEST_NAME || !/^[\p{L}\p{M}\d_$-]+$/u.test(name)) return "?";
  const folded = name.replaceAll(/(?<![^_-])\d{4,}(?:[_-]\d+)*(?![^_-])/g, "?");
  const generated = folded.matchAll(/[^_$?-]+/g).find(([part]) => looksGenerated(part, strictness));
  if (generated !== undefined) return `${folded.slice(0, generated.index)}?`;
  return strictness === "strict" && looksGenerated(folded, strictness) ? "?" : folded;
}

/** A label that looks generated becomes `*`. Returns undefined for what is not the name of a host. */
export function maskHostName(name: string): string | undefined {
  if (name.length > LONGEST_HOST_NAME || !/^[\w-]+(?:\.[\w-]+)*\.?$/.test(name)) return undefined;
  // Companies invent their names, and a wait for `*.com` would say nothing.
  const domainIndex = name.search(REGISTERED_DOMAIN);
  return name.replaceAll(/[^.]+/g, (label, index: number) =>
    looksGenerated(label, index === domainIndex ? "lenient" : "strict") ? "*" : label.toLowerCase(),
  );
}
