/** Checks and reads single values of a guest's request on the wire format. Pure. */
import { isUtf8 } from "node:buffer";
import { hash } from "node:crypto";
import type { FieldRule } from "../otlp/encode/message-rules.ts";
import { MalformedError, varintEnd, type WireReader, wireTypes } from "../otlp/encode/wire-reader.ts";
import { mayBeReserved } from "./reserved-names.ts";

const MAXIMUM_NAME_LENGTH = 255;
const DIGEST_LENGTH = 12;

/** @throws MalformedError if a decoder would refuse the current value */
export function checkType(field: FieldRule, reader: WireReader): void {
  const { bytes, start, end, wireType } = reader;
  if (wireType === field.wireType) return;
  const isPacked = field.isRepeated && wireType === wireTypes.delimited;
  if (isPacked && field.wireType === wireTypes.fixed64 && (end - start) % 8 === 0) return;
  if (!isPacked || field.wireType !== wireTypes.varint) throw new MalformedError(`${field.name} has the wrong type`);
  for (let at = start; at < end;) at = varintEnd(bytes, at, end);
}

/**
 * Most of a request is attributes with a short key and a short text or integer. This recognizes them without a walk:
 *
 *   0a length key · 12 length · (0a length text │ 18 integer)
 */
export function isPlainAttribute({ bytes, start, end }: WireReader): boolean {
  const value = start + 2 + (bytes[start + 1] ?? 0);
  if (end - start >= 0x80 || value + 4 > end || bytes[start] !== 0x0a || mayBeReserved(bytes, start + 2)) return false;
  if (bytes[value] !== 0x12 || bytes[value + 1] !== end - value - 2) return false;
  if (bytes[value + 2] === 0x0a) return bytes[value + 3] === end - value - 4 && isAscii(bytes, start, end);
  return bytes[value + 2] === 0x18 && isAscii(bytes, start, value) && varintEnd(bytes, value + 3, end) === end;
}

export function isValidText(reader: WireReader): boolean {
  return isAscii(reader.bytes, reader.start, reader.end) || isUtf8(reader.value());
}

/** For short texts, this is faster than a call of `isUtf8`. */
function isAscii(bytes: Buffer, start: number, end: number): boolean {
  let bits = 0;
  for (let at = start; at < end; at++) bits |= bytes[at] ?? 0;
  return bits < 0x80;
}

/** The key of the current `KeyValue`, and its value as a name of limited length. It is empty unless it is a text. */
export function textsOf(attribute: WireReader): readonly [key: string, value: string] {
  const find = (parent: WireReader | undefined, field: number): WireReader | undefined => {
    const reader = parent?.message();
    return reader?.find(field) === true && reader.wireType === wireTypes.delimited ? reader : undefined;
  };
  const value = find(find(attribute, 2), 1);
  return [find(attribute, 1)?.text() ?? "", value === undefined ? "" : nameOf(value)];
}

function nameOf(value: WireReader): string {
  const text = value.text();
  if (text.length <= MAXIMUM_NAME_LENGTH && isValidText(value)) return text;
  return withDigest(text.slice(0, MAXIMUM_NAME_LENGTH - DIGEST_LENGTH - 1), value.value());
}

/** Keeps a text that was cut or repaired apart from those that had another original. */
export function withDigest(text: string, original: Buffer): string {
  return `${text.toWellFormed()}~${shortDigestOf(original)}`;
}

export function shortDigestOf(content: string | Buffer): string {
  return hash("sha256", content).slice(0, DIGEST_LENGTH);
}
