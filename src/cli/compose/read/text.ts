/** A text of a Compose file remembers which of its parts came from variables, so that plans can hide these. Pure. */
import { interpolate, type Variables } from "../../vm/interpolate.ts";
import { usageError } from "../../usage-error.ts";

export interface Part {
  readonly text: string;
  /** The part is the value of this variable, or a piece of it. */
  readonly variable?: string;
}

export interface Text {
  readonly parts: readonly Part[];
}

/** No variable and no argument of a program can contain it, so it can mark where a variable stands. */
const MARK = "\0";
const MAXIMUM_LENGTH = 2 ** 20;

export function literal(text: string): Text {
  return { parts: [{ text }] };
}

export function plain({ parts }: Text): string {
  return parts.map(({ text }) => text).join("");
}

export function joinTexts(...texts: readonly (Text | string)[]): Text {
  return { parts: texts.flatMap((text) => (typeof text === "string" ? [{ text }] : text.parts)) };
}

export function sliceText({ parts }: Text, start: number, end = Infinity): Text {
  let offset = 0;
  const pieces = parts.map((part) => {
    const text = part.text.slice(Math.max(0, start - offset), Math.max(0, end - offset));
    offset += part.text.length;
    return { ...part, text };
  });
  return { parts: pieces.filter(({ text }) => text !== "") };
}

/** @throws BlixardError USAGE */
export function interpolateText(template: string, variables: Variables & { isHidden(name: string): boolean }): Text {
  if (template.includes(MARK)) usageError("the text has a zero byte", "Remove it.");
  if (!template.includes("$")) return literal(template);
  const marked = interpolate(template, {
    onUnset: variables.onUnset,
    valueOf: (name) => variables.valueOf(name) && `${MARK}${name}${MARK}`,
  });
  const parts = marked.split(MARK).map((piece, index): Part => {
    if (index % 2 === 0) return { text: piece };
    return { text: variables.valueOf(piece) ?? "", ...(variables.isHidden(piece) && { variable: piece }) };
  });
  if (parts.reduce((sum, { text }) => sum + text.length, 0) > MAXIMUM_LENGTH)
    usageError("a value grows beyond 1 MiB", "Use fewer variables in it.");
  return { parts };
}

/** The last alternative is what begins no word. */
const PIECE =
  /(?<blank>[ \t\r\n]+)|(?<end>\d*>|[;&|<])|'(?<single>[^']*)'|"(?<double>(?:[^"\\]|\\[^])*)"|(?<bare>\\[^]|`[^`]*`|\$\([^()]*\)|\$|[^ \t\r\n;&|<>'"\\`()$]+)|[^]/gy;
const ESCAPED: Readonly<Record<string, string>> = { n: "\n", t: "\t" };

export interface Words {
  readonly words: readonly Text[];
  /** The line has an operator of the shell, such as `&&`. Compose drops it with all that follows. */
  readonly isCut: boolean;
}

/**
 * Splits a command as Compose does. That differs from `splitShellWords`: a backslash also escapes within double quotes,
 * `\n` and `\t` are white space, and `$(…)` stays one word.
 * @throws BlixardError USAGE
 */
export function splitCommand(line: Text): Words {
  const words: Text[] = [];
  let word: Text[] | undefined;
  const endWord = (): void => {
    if (word !== undefined) words.push(joinTexts(...word));
    word = undefined;
  };
  for (const { 0: piece, index, groups = {} } of plain(line).matchAll(PIECE)) {
    const { blank, end, single, double, bare } = groups;
    if (blank !== undefined || end !== undefined) {
      endWord();
      if (end !== undefined) return { words, isCut: true };
      continue;
    }
    if ((single ?? double ?? bare) === undefined)
      usageError("the command has an open quote or parenthesis", "Close it, or write the command as a list.");
    const quotes = bare === undefined ? 1 : 0;
    const inner = sliceText(line, index + quotes, index + piece.length - quotes);
    (word ??= []).push(single === undefined ? withoutEscapes(inner) : inner);
  }
  endWord();
  return { words, isCut: false };
}

function withoutEscapes(text: Text): Text {
  const pieces: (Text | string)[] = [];
  let start = 0;
  for (const { 1: escaped = "", index } of plain(text).matchAll(/\\([^])/g)) {
    pieces.push(sliceText(text, start, index), ESCAPED[escaped] ?? sliceText(text, index + 1, index + 2));
    start = index + 2;
  }
  return joinTexts(...pieces, sliceText(text, start));
}
