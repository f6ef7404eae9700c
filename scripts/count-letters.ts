/**
 * Writes src/calls/shapes/letter-costs.ts, with which the masking tells words from tokens. It needs Debian's packages
 * wamerican, wdutch, wfrench, witalian, wngerman and wspanish, so `npm run generate` does not run it.
 *
 *     node scripts/count-letters.ts [FOLDER_OF_WORD_LISTS]
 */
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const repositoryDir = join(import.meta.dirname, "..");
const listsDir = process.argv[2] ?? "/usr/share/dict";
/** The end of a word, and the letters from a to z. */
const SYMBOLS = 27;
/** Names such as `healthcheck` have no separator between their words. */
const SHARE_OF_COMPOUNDS = 0.15;
/** A pair of letters needs about this share of all letters before what follows it is trusted. */
const TRUSTED_SHARE = 0.000_03;
/** Abbreviations can have any letters. */
const SHARE_OF_CHANCE = 0.01;

function wordsOf(text: string): string[] {
  const plain = text.normalize("NFD").replaceAll(/\p{M}/gu, "").replaceAll("ß", "ss");
  return (plain.match(/[A-Z]?[a-z]+/g) ?? []).map((word) => word.toLowerCase());
}

/** Long lists have each word in many forms, so a sample is enough. */
function wordsOfList(name: string, stride: number): string[] {
  const lines = readFileSync(join(listsDir, name), "utf8").split("\n");
  return wordsOf(lines.filter((line, index) => index % stride === 0 && !line.includes("'")).join(" "));
}

/** A frequent word counts more, but not so much that `the` decides everything. */
function wordsOfProgrammers(): string[] {
  const files = globSync(["docs/**/*.md", "node_modules/@types/node/*.d.ts"], { cwd: repositoryDir }).toSorted();
  const words = files.flatMap((file) => wordsOf(readFileSync(join(repositoryDir, file), "utf8")));
  return [...Map.groupBy(words, (word) => word)].flatMap(([word, { length }]) =>
    Array.from({ length: word.length < 2 ? 0 : Math.floor(Math.sqrt(length - 1)) }, () => word),
  );
}

const sources: readonly (readonly [share: number, words: readonly string[]])[] = [
  [0.4, wordsOfProgrammers()],
  [0.35, wordsOfList("american-english", 1)],
  [0.09, wordsOfList("ngerman", 7)],
  [0.04, wordsOfList("dutch", 13)],
  [0.04, wordsOfList("french", 13)],
  [0.03, wordsOfList("italian", 5)],
  [0.05, wordsOfList("spanish", 3)],
];

const triples = new Float64Array(SYMBOLS ** 3);
const pairs = new Float64Array(SYMBOLS ** 2);

function count(word: string, weight: number): void {
  for (let at = 0, triple = 0; at <= word.length; at++) {
    triple = (triple * SYMBOLS + (at < word.length ? word.charCodeAt(at) - 0x60 : 0)) % triples.length;
    triples[triple] = (triples[triple] ?? 0) + weight;
    pairs[triple % pairs.length] = (pairs[triple % pairs.length] ?? 0) + weight;
  }
}

for (const [share, words] of sources) {
  const weight = share / words.reduce((sum, word) => sum + word.length + 1, 0);
  for (const [index, word] of words.entries()) {
    count(word, weight);
    count(word + (words[(index * 7919 + 1) % words.length] ?? ""), weight * SHARE_OF_COMPOUNDS);
  }
}

function rowOf(counts: Float64Array, row: number): { readonly counts: Float64Array; readonly sum: number } {
  const own = counts.subarray(row * SYMBOLS, (row + 1) * SYMBOLS);
  return { counts: own, sum: own.reduce((sum, each) => sum + each, 0) };
}

function costsAfter(pair: number): string {
  const [long, short] = [rowOf(triples, pair), rowOf(pairs, pair % SYMBOLS)];
  return Array.from(long.counts, (weight, symbol) => {
    const learned = (weight + (TRUSTED_SHARE * (short.counts[symbol] ?? 0)) / short.sum) / (long.sum + TRUSTED_SHARE);
    const probability = (1 - SHARE_OF_CHANCE) * learned + SHARE_OF_CHANCE / SYMBOLS;
    return Math.round(-2 * Math.log2(probability)).toString(36);
  }).join("");
}

const lines = Array.from({ length: pairs.length / 3 }, (_, line) =>
  [0, 1, 2].map((column) => costsAfter(3 * line + column)).join(" "),
);
writeFileSync(
  join(repositoryDir, "src/calls/shapes/letter-costs.ts"),
  `/**
 * Says how rare a symbol is after two others, in half bits, as one digit in base 36. The symbols are the edge of a word and
 * the letters from a to z, and each group belongs to one pair of them. scripts/count-letters.ts has written this file.
 */
export const LETTER_COSTS = \`\n${lines.join("\n")}\n\`;\n`,
);
