/**
 * The first step of masking SQL, which runs for every statement: a tokenizer copies names and operators, writes `?` for
 * each literal and parameter, and leaves out comments. Where it cannot be sure what is inside a string, it stops.
 * Sources: "Lexical Structure" in PostgreSQL's manual, and "Language Structure" in MySQL's.
 */
import { CARRIAGE_RETURN, find, isDigit, latin1, LINE_FEED, SPACE, startsWith, uint8 } from "../bytes.ts";

export type SqlDialect = "postgresql" | "mysql";

/** A setting of the session decides whether `\'` ends a string. A connection that is joined later does not show it. */
export type Backslashes = "escape" | "literal" | "unknown";

export interface SqlSyntax {
  readonly dialect: SqlDialect;
  readonly backslashes: Backslashes;
}

/** The rest of a longer statement is not read. */
export const LONGEST_STATEMENT_BYTES = 16_384;
/** This character ends a text whose rest was dropped. */
export const DROPPED = "\x01";

const QUOTE = 0x27;
const DOUBLE_QUOTE = 0x22;
const BACKTICK = 0x60;
const BACKSLASH = 0x5c;
const DOLLAR = 0x24;
const MINUS = 0x2d;
const PLUS = 0x2b;
const DOT = 0x2e;
const SLASH = 0x2f;
const STAR = 0x2a;
const HASH = 0x23;
const UNDERSCORE = 0x5f;
const PLACEHOLDER = 0x3f;
const FIRST_NON_ASCII = 0x80;

/** These are returned instead of the end of a token. */
const UNCLEAR = -1;
const UNCLOSED = -2;

const isWordByte = Uint8Array.from({ length: 256 }, (_, byte) =>
  Number(byte >= FIRST_NON_ASCII || /[\w$]/.test(String.fromCharCode(byte))),
);
const output = Buffer.alloc(LONGEST_STATEMENT_BYTES + 2);

/**
 * Returns the remaining bytes as Latin-1, after one letter for the dialect. So the result is also a key for the cache.
 * @param isCut says that the statement goes on after `end`
 * @param onComment gets the range of each block comment
 */
export function scrubSql(
  bytes: Buffer,
  start: number,
  fullEnd: number,
  syntax: SqlSyntax,
  isCut: boolean,
  onComment?: (bytes: Buffer, start: number, end: number) => void,
): string {
  const end = Math.min(fullEnd, start + LONGEST_STATEMENT_BYTES);
  const isMysql = syntax.dialect === "mysql";
  let isDropped = isCut || end < fullEnd;
  let length = 0;
  let beforeStrings = -1;
  output[length++] = syntax.dialect.charCodeAt(0);
  for (let at = start; at < end;) {
    const byte = bytes[at] ?? 0;
    const following = at + 1 < end ? (bytes[at + 1] ?? 0) : 0;
    let next = at + 1;
    let written = byte;
    if (isDigit(byte) || (byte === DOT && isDigit(following) && isWordByte[uint8(output, length - 1)] === 0)) {
      next = endOfNumber(bytes, at, end);
      written = PLACEHOLDER;
    } else if (byte === DOLLAR) {
      next = isDigit(following) ? endOfNumber(bytes, at + 1, end) : endOfDollarQuote(bytes, at, end);
      written = PLACEHOLDER;
    } else if (isWordByte[byte] === 1) {
      const wordStart = length;
      next = copyWord(bytes, at, end, length);
      length += next - at;
      // The prefix of a string, as in E'…' or _binary'…', belongs to the string.
      if (next < end && bytes[next] === QUOTE && (next - at === 1 || byte === UNDERSCORE)) length = wordStart;
      at = next;
      continue;
    } else if (byte === QUOTE || (isMysql && byte === DOUBLE_QUOTE)) {
      if (beforeStrings === -1) beforeStrings = length;
      next = endOfString(
        bytes,
        at,
        end,
        isMysql ? syntax.backslashes : backslashesAt(bytes, start, at, length, syntax),
      );
      written = PLACEHOLDER;
    } else if (byte === (isMysql ? BACKTICK : DOUBLE_QUOTE)) {
      // A name in quotes is kept only if it is one word.
      next = copyWord(bytes, at + 1, end, length + 1) + 1;
      if (next > at + 2 && next <= end && bytes[next - 1] === byte && (next === end || bytes[next] !== byte)) {
        output[length] = output[length + next - at - 1] = byte;
        length += next - at;
        at = next;
        continue;
      }
      next = endOfString(bytes, at, end, "literal");
      written = PLACEHOLDER;
    } else if (byte === SLASH && following === STAR) {
      next = endOfBlockComment(bytes, at, end, isMysql);
      if (next > 0) onComment?.(bytes, at, next);
      written = SPACE;
    } else if (isMysql ? isMysqlLineComment(bytes, at, end) : byte === MINUS && following === MINUS) {
      next = find(bytes, LINE_FEED, at, end);
      if (!isMysql) next = find(bytes, CARRIAGE_RETURN, at, next);
      written = SPACE;
    } else if (byte >= 0x09 && byte <= CARRIAGE_RETURN) {
      written = SPACE;
    } else if (byte < SPACE || byte === BACKSLASH || byte === BACKTICK || byte === 0x7f) {
      next = UNCLEAR;
    }
    if (next < 0) {
      // A quote too many, as in 'it' s secret', has turned the inside of a string out.
      if (next === UNCLOSED && !isDropped && beforeStrings !== -1) length = beforeStrings;
      isDropped = true;
      break;
    }
    if (written !== SPACE || output[length - 1] !== SPACE) output[length++] = written;
    at = next;
  }
  if (isDropped) output[length++] = DROPPED.charCodeAt(0);
  return latin1(output, 0, length);
}

function endOfNumber(bytes: Buffer, start: number, end: number): number {
  let at = start + 1;
  for (; at < end; at++) {
    const byte = uint8(bytes, at);
    const isSignOfExponent =
      (byte === PLUS || byte === MINUS) && (uint8(bytes, at - 1) | 0x20) === 0x65 && isDigit(uint8(bytes, at + 1));
    if (isWordByte[byte] === 0 && byte !== DOT && !(isSignOfExponent && at + 1 < end)) break;
  }
  return at;
}

/** PostgreSQL's E'…' always has escapes, and so has a string that continues it on the next line. */
function backslashesAt(bytes: Buffer, start: number, quote: number, length: number, syntax: SqlSyntax): Backslashes {
  const hasPrefix = quote > start && (uint8(bytes, quote - 1) | 0x20) === 0x65;
  if (hasPrefix && (quote - 1 === start || isWordByte[uint8(bytes, quote - 2)] === 0)) return "escape";
  return output[length - 1] === SPACE && output[length - 2] === PLACEHOLDER ? "unknown" : syntax.backslashes;
}

function endOfString(bytes: Buffer, start: number, end: number, backslashes: Backslashes): number {
  const quote = uint8(bytes, start);
  for (let at = find(bytes, quote, start + 1, end); at < end; at = find(bytes, quote, at + 1, end)) {
    if (backslashes !== "literal" && bytes[at - 1] === BACKSLASH) {
      let before = at - 1;
      while (bytes[before] === BACKSLASH) before--;
      // In GBK and Shift JIS, the second byte of a character can look like a backslash.
      if (uint8(bytes, before) >= FIRST_NON_ASCII) return UNCLEAR;
      if ((at - before) % 2 === 0) {
        if (backslashes === "unknown") return UNCLEAR;
        continue;
      }
    }
    const following = at + 1 < end ? uint8(bytes, at + 1) : 0;
    // A word directly behind a string is the rest of a value whose quote was not escaped, as in 'O'Brien'.
    if (following !== quote) return quote === QUOTE && isWordByte[following] === 1 ? UNCLEAR : at + 1;
    at++;
  }
  return UNCLOSED;
}

function endOfDollarQuote(bytes: Buffer, start: number, end: number): number {
  let tagEnd = start + 1;
  while (tagEnd < end && bytes[tagEnd] !== DOLLAR && isWordByte[uint8(bytes, tagEnd)] === 1) tagEnd++;
  if (tagEnd === end || bytes[tagEnd] !== DOLLAR) return UNCLEAR;
  const tag = latin1(bytes, start, tagEnd + 1);
  for (let at = find(bytes, DOLLAR, tagEnd + 1, end); at < end; at = find(bytes, DOLLAR, at + 1, end))
    if (startsWith(bytes, at, end, tag)) return at + tag.length;
  return UNCLOSED;
}

/** Returns the end of the word. */
function copyWord(bytes: Buffer, start: number, end: number, position: number): number {
  let at = start;
  for (; at < end; at++) {
    const byte = bytes[at] ?? 0;
    if (isWordByte[byte] === 0) break;
    output[position + at - start] = byte;
  }
  return at;
}

/** PostgreSQL nests comments. MySQL executes those that begin with `!` or `M!`, so a string can hide their end. */
function endOfBlockComment(bytes: Buffer, start: number, end: number, isMysql: boolean): number {
  const isCode = isMysql && (startsWith(bytes, start, end, "/*!") || startsWith(bytes, start, end, "/*M!"));
  let depth = 1;
  for (let at = start + 2; at + 1 < end; at++) {
    const byte = uint8(bytes, at);
    if (isCode && (byte === QUOTE || byte === DOUBLE_QUOTE || byte === BACKTICK)) return UNCLEAR;
    if (byte === STAR && bytes[at + 1] === SLASH) {
      if (--depth === 0) return at + 2;
      at++;
    } else if (byte === SLASH && bytes[at + 1] === STAR) {
      if (isMysql) return UNCLEAR;
      depth++;
      at++;
    }
  }
  return UNCLOSED;
}

function isMysqlLineComment(bytes: Buffer, at: number, end: number): boolean {
  if (bytes[at] === HASH) return true;
  return bytes[at] === MINUS && startsWith(bytes, at, end, "--") && (at + 2 === end || uint8(bytes, at + 2) <= SPACE);
}
