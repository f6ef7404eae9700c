/**
 * Finds ordinary words where they stand as a password: `postgres://app:postgres@db`, `password=postgres`. A place begins
 * with a fixed text and the words are short together, so the time for a byte is bounded. Pure.
 */

/** This is enough for a short word in each variable of a VM. */
export const MAXIMUM_WORDS_BYTES = 4096;
export const LONGEST_WORD_BYTES = 64;

const NAME = String.raw`pass(?:w(?:or)?d|phrase)?|pwd?|secret|token|auth|(?:api|app|access|secret|private|master)[_-]?key`;
/** The last one stands between the key and the value of an attribute of OTLP. */
const SEPARATOR = String.raw`\\?["']? ?(?:=>|[=:]) {0,2}\\?["']?|\x12[^]\x0a[^]`;
const OPTION = String.raw`(?:-(?:password|pass|secret|token|(?:master)?auth)|requirepass|bearer|cli (?:[^\n]{0,64} )?-a)["']?[, ] ?["']?`;
const QUOTED = String.raw`(?:password|passwd|identified by)(?: is)? ["']`;
const OTHER = String.raw`password is |[ "']-p|(?: -u|--user) [\w.@-]{1,32}:`;
const BEFORE = `(?:${NAME})(?:${SEPARATOR})|${OPTION}|${QUOTED}|${OTHER}`;
/** Programs write the names in any case, but a password has only one. */
const PLACE = new RegExp(`(?:${BEFORE})$`, "i");
const LONGEST_PLACE_BYTES = 80;

export class WordSearch {
  readonly #words: readonly string[];
  readonly #pattern: RegExp;

  /**
   * Each character of the words, and of the texts that are searched, stands for one byte.
   * @param words are within the limits above
   */
  constructor(words: readonly string[]) {
    this.#words = words.filter((word) => word !== "").toSorted((one, other) => other.length - one.length);
    const any = this.#words.map((word) => word.replaceAll(/\W/g, escape)).join("|") || "(?!)";
    this.#pattern = new RegExp(`:(${any})@|(?i:${BEFORE})(${any})`, "dg");
  }

  /** Returns the start and the end of each occurrence. */
  find(text: string): Iterable<readonly [number, number]> {
    return text.matchAll(this.#pattern).map(({ indices }) => indices?.[1] ?? indices?.[2] ?? [0, 0]);
  }

  /** Returns how many bytes at the end of the text may turn out to be a password. */
  unfinishedBytes(text: string): number {
    for (let length = Math.min(this.#words[0]?.length ?? 0, text.length); length > 0; length--) {
      const [before, begun] = [text.slice(-length - LONGEST_PLACE_BYTES, -length), text.slice(-length)];
      if (!this.#words.some((word) => word.startsWith(begun))) continue;
      if (before.endsWith(":") || PLACE.test(before)) return length;
    }
    return 0;
  }
}

function escape(character: string): string {
  return String.raw`\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`;
}
