/** Divides an encoded export request into smaller ones, without decoding it. Pure. */
import type { OtlpSignal } from "../destination.ts";
import type { EncodedRequest } from "./encoded-request.ts";
import { type MessageRule, requestRules } from "./message-rules.ts";
import { varintOf } from "./protobuf-writer.ts";
import { WireReader, wireTypes } from "./wire-reader.ts";

interface Piece {
  readonly parts: Uint8Array[];
  bytes: number;
  items: number;
}

/** A tag and a length. */
const PREFIX_BYTES = 6;

/**
 * Each request repeats the resource, the scope and the metric of its items. A request is larger than `targetBytes` only
 * if it has one item, or if what it would have to repeat is large: otherwise, a small request could become gigabytes.
 * @param request must be valid
 */
export function splitRequest(signal: OtlpSignal, request: EncodedRequest, targetBytes: number): EncodedRequest[] {
  const { bytes } = request;
  if (bytes.length <= targetBytes) return [request];
  const reader = new WireReader(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
  return piecesOf(requestRules[signal], reader, targetBytes).map(({ parts, items }) => ({
    ...request,
    bytes: Buffer.concat(parts),
    items,
  }));
}

/** Contents of messages that together have all items of this one. */
function piecesOf(rule: MessageRule, reader: WireReader, targetBytes: number): Piece[] {
  const own: Uint8Array[] = [];
  const children: { readonly field: number; readonly rule: MessageRule; readonly reader: WireReader }[] = [];
  const items: Piece[] = [];
  while (reader.next()) {
    const child = rule.fields[reader.field]?.message;
    const whole = reader.bytes.subarray(reader.tagStart, reader.end);
    if (child?.isItem === true) items.push({ parts: [whole], bytes: whole.length, items: 1 });
    else if (child?.isGroup === true) children.push({ field: reader.field, rule: child, reader: reader.message() });
    else own.push(whole);
  }
  const header = Buffer.concat(own);
  const room = header.length > targetBytes / 4 ? Infinity : targetBytes - header.length;
  const nested = children.flatMap((child) =>
    piecesOf(child.rule, child.reader, room - PREFIX_BYTES).map((piece) => asField(child.field, piece)),
  );
  const pieces: Piece[] = [];
  for (const next of [...items, ...nested]) {
    let last = pieces.at(-1);
    if (last === undefined || last.bytes - header.length + next.bytes > room) {
      last = { parts: [header], bytes: header.length, items: 0 };
      pieces.push(last);
    }
    for (const part of next.parts) last.parts.push(part);
    last.bytes += next.bytes;
    last.items += next.items;
  }
  return pieces;
}

/** @param field below 16 */
function asField(field: number, { parts, bytes, items }: Piece): Piece {
  const prefix = Uint8Array.of(field * 8 + wireTypes.delimited, ...varintOf(bytes));
  return { parts: [prefix, ...parts], bytes: prefix.length + bytes, items };
}
