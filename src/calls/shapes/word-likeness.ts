/**
 * Tells names from random tokens by their letters. After `cu`, an `s` is more likely in a word than by chance, and a `q`
 * is less likely. These odds are added up in bits, so `customers` gets a high sum, and `bfiwuvgs` a negative one. Pure.
 */
import { KNOWN_WORDS } from "./known-words.ts";
import { LETTER_COSTS } from "./letter-costs.ts";

const SYMBOLS = 27;
const EDGE = 0;
const BITS_OF_RANDOM_LETTER = Math.log2(26);
/** Choosing one of the known words takes about this many bits. */
const BITS_OF_KNOWN_WORD = 11;
const LONGEST_KNOWN_WORD = 10;
const MOST_JOINED_WORDS = 4;
/** Names have few digits, and tokens have few separators. */
const BITS_OF = { digit: -4, separator: 2, term: 3 } as const;
/** The words around a token must not make up for it, so no stretch of a name may lose more than this. */
const LARGEST_DROP_BITS = 16;

/** A piece is a term with digits, a word of `getUserByID` or `XMLReader`, a digit, or a separator. */
const PIECES =
  /(?<term>(?<![a-zA-Z\d])(?:v\d\d?(?:p\d)?(?:(?:alpha|beta)\d?)?|[sS]3|ec2|e2e|k8s|n8n|2fa|b2[bc]|p2p)(?![a-z\d])|(?:js)?i18n|l10n|(?:sha|Sha|SHA)(?:256|512)|[bB]ase64|utf8(?:mb[34])?|md5|ipv[46])|[A-Z]?[a-z]+|[A-Z]+(?![a-z])|[^]/g;

const costs = Float32Array.from(LETTER_COSTS.replaceAll(/\s/g, ""), (digit) => Number.parseInt(digit, 36) / 2);

/** Returns the logarithm of how much likelier the text is as a name than as a token. */
export function wordLikenessBits(text: string): number {
  // Most names are one word, and each request has some.
  if (/^[a-z]+$/.test(text)) return bitsOfPiece(text);
  let [bits, highestBits] = [0, 0];
  for (const { 0: piece, groups } of text.matchAll(PIECES)) {
    bits += groups?.["term"] === undefined ? bitsOfPiece(piece.toLowerCase()) : BITS_OF.term;
    highestBits = Math.max(highestBits, bits);
    if (highestBits - bits > LARGEST_DROP_BITS) return -Infinity;
  }
  return bits;
}

function bitsOfPiece(piece: string): number {
  if (piece >= "0" && piece <= "9") return BITS_OF.digit;
  if (piece < "a" || piece >= "{") return BITS_OF.separator;
  const knownBits = piece.length * BITS_OF_RANDOM_LETTER - countKnownWords(piece) * BITS_OF_KNOWN_WORD;
  return Math.max(knownBits, bitsOfLetters(piece));
}

/** Returns Infinity unless the letters consist of known words. */
function countKnownWords(letters: string, most = MOST_JOINED_WORDS): number {
  if (letters === "" || (letters === "s" && most < MOST_JOINED_WORDS)) return 0;
  for (let length = most === 0 ? 0 : Math.min(letters.length, LONGEST_KNOWN_WORD); length >= 2; length--) {
    const rest = KNOWN_WORDS.has(letters.slice(0, length))
      ? countKnownWords(letters.slice(length), most - 1)
      : Infinity;
    if (rest < Infinity) return 1 + rest;
  }
  return Infinity;
}

function bitsOfLetters(letters: string): number {
  let [bits, highestBits, triple] = [0, 0, 0];
  for (let at = 0; at <= letters.length; at++) {
    const symbol = at < letters.length ? letters.charCodeAt(at) - 0x60 : EDGE;
    triple = (triple * SYMBOLS + symbol) % costs.length;
    bits += (symbol === EDGE ? 0 : BITS_OF_RANDOM_LETTER) - (costs[triple] ?? 0);
    highestBits = Math.max(highestBits, bits);
    if (highestBits - bits > LARGEST_DROP_BITS) return -Infinity;
  }
  return bits;
}
