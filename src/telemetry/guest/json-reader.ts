/**
 * Reads JSON one value at a time. `JSON.parse` cannot pause, and needs most of a second for 4 MiB of small objects. It
 * also rounds integers of 64 bits. Source: RFC 8259.
 */
import { isUtf8 } from "node:buffer";
import { MalformedError } from "../otlp/encode/wire-reader.ts";

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const SPACE = 0x20;
const LAST_ASCII = 0x7f;
const WHITESPACE = new Set(Buffer.from(" \t\r\n"));
const AFTER_VALUE = new Set([...WHITESPACE, ...Buffer.from(",]}")]);
const LONG_INTEGER = /^-?[1-9]\d{15,19}$/;
/** These are not JSON, but Python writes them. */
const NOT_FINITE = /^(NaN|-?Infinity)$/;

/** Gets a text that had a lone surrogate or was not UTF-8, and its bytes. Returns the text to use. */
type Repair = (text: string, original: Buffer) => string;

/** All methods throw MalformedError. */
export class JsonReader {
  readonly #bytes: Buffer;
  /** One character for each byte. A slice of it costs far less than a conversion of bytes. */
  readonly #text: string;
  readonly #repair: Repair;
  #at = 0;

  constructor(bytes: Buffer, repair: Repair) {
    this.#repair = repair;
    this.#bytes = bytes;
    this.#text = bytes.toString("latin1");
  }

  /** Consumes these characters if they come next, and returns whether they did. */
  take(text: string): boolean {
    this.#skipWhitespace();
    for (let index = 0; index < text.length; index++) {
      if (this.#bytes[this.#at + index] !== text.charCodeAt(index)) return false;
    }
    this.#at += text.length;
    return true;
  }

  /** Returns whether an open object or array has another member. If not, it consumes the closing bracket. */
  hasMember(end: "}" | "]", isFirst: boolean): boolean {
    if (this.take(end)) return false;
    if (isFirst || this.take(",")) return true;
    throw notJson();
  }

  /** The name of a member, with its colon. */
  name(): string {
    const name = this.scalar();
    if (typeof name === "string" && this.take(":")) return name;
    throw notJson();
  }

  /** Undefined: an object or an array begins, and nothing was consumed. Integers that a number may not hold are bigints. */
  scalar(): unknown {
    this.#skipWhitespace();
    if (this.#text[this.#at] === "{" || this.#text[this.#at] === "[") return undefined;
    return this.#bytes[this.#at] === QUOTE ? this.#string() : this.#literal();
  }

  requireEnd(): void {
    this.#skipWhitespace();
    if (this.#at < this.#bytes.length) throw notJson();
  }

  #string(): unknown {
    const bytes = this.#bytes;
    const start = this.#at;
    let isPlain = true;
    let end = start + 1;
    for (let byte = bytes[end]; byte !== QUOTE; byte = bytes[end]) {
      if (byte === undefined) throw notJson();
      isPlain &&= byte !== BACKSLASH && byte >= SPACE && byte <= LAST_ASCII;
      end += byte === BACKSLASH ? 2 : 1;
    }
    this.#at = end + 1;
    if (isPlain) return this.#text.slice(start + 1, end);
    const original = bytes.subarray(start + 1, end);
    const text = String(parse(`"${original.toString()}"`));
    return text.isWellFormed() && isUtf8(original) ? text : this.#repair(text, original);
  }

  #literal(): unknown {
    const start = this.#at;
    while (!AFTER_VALUE.has(this.#bytes[this.#at] ?? SPACE)) this.#at++;
    const text = this.#text.slice(start, this.#at);
    if (NOT_FINITE.test(text)) return Number(text);
    return LONG_INTEGER.test(text) ? BigInt(text) : parse(text);
  }

  #skipWhitespace(): void {
    for (
      let byte = this.#bytes[this.#at] ?? 0;
      byte <= SPACE && WHITESPACE.has(byte);
      byte = this.#bytes[this.#at] ?? 0
    ) {
      this.#at++;
    }
  }
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw notJson(cause);
  }
}

function notJson(cause?: unknown): MalformedError {
  return new MalformedError("it is not JSON", { cause });
}
