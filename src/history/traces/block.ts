/**
 * A block has many entries of one holder, because a single span hardly compresses. Its heads and its spans are
 * compressed apart, and both have a checksum. Pure.
 *
 *   heads   length · JSON of `HeadColumns` · the trace IDs
 *   spans   length · JSON of the origins · for each span, in the order of the heads: origin · length · its bytes
 */
import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { microsecondsOf } from "#model/telemetry/trace-search.ts";
import type { Entry, Head, SpanOrigin, StoredSpan } from "./entry.ts";

/** Most heads of a block differ only in their ID and their times. */
type Shape = Omit<Head, "traceId" | "startTimeMs" | "endTimeMs">;

interface HeadColumns {
  readonly shapes: readonly Shape[];
  readonly shapeOfHead: readonly number[];
  /** Each one is the difference from the one before it. */
  readonly startsUs: readonly number[];
  readonly durationsUs: readonly number[];
}

const TRACE_ID_BYTES = 16;
const LENGTH_BYTES = 4;
const ORIGIN_BYTES = 3;
const SPAN_LENGTH_BYTES = 3;
const COMPRESSION = { params: { [constants.ZSTD_c_checksumFlag]: 1 } };
/** Without this, the output is collected in small pieces and copied again. */
const LEAST_CHUNK_BYTES = 1024;

export function encodeHeads(entries: readonly Entry[]): Buffer {
  const shapes = new Map<string, number>();
  const [shapeOfHead, startsUs, durationsUs]: [number[], number[], number[]] = [[], [], []];
  const ids = Buffer.alloc(entries.length * TRACE_ID_BYTES);
  let lastUs = 0;
  for (const [index, { head }] of entries.entries()) {
    const { traceId, startTimeMs, endTimeMs } = head;
    const shape = { ...head, traceId: undefined, startTimeMs: undefined, endTimeMs: undefined };
    ids.write(traceId, index * TRACE_ID_BYTES, "hex");
    shapeOfHead.push(shapes.getOrInsert(JSON.stringify(shape), shapes.size));
    startsUs.push(microsecondsOf(startTimeMs) - lastUs);
    lastUs = microsecondsOf(startTimeMs);
    durationsUs.push(microsecondsOf(endTimeMs) - lastUs);
  }
  const others = JSON.stringify({ shapeOfHead, startsUs, durationsUs });
  return pack(`{"shapes":[${[...shapes.keys()].join()}],${others.slice(1)}`, ids.length, (rest) => ids.copy(rest));
}

/**
 * Returns the heads by their places in the block.
 * @param traceId only the heads of this trace, and of those that it has caused
 */
export type HeadFinder = (traceId?: string) => Map<number, Head>;

/** @throws if the bytes are damaged */
export function decodeHeads(packed: Uint8Array): HeadFinder {
  const { json, rest } = unpack<HeadColumns>(packed);
  return (traceId) => findHeads(json, rest, traceId);
}

function findHeads(json: HeadColumns, ids: Buffer, traceId: string | undefined): Map<number, Head> {
  const heads = new Map<number, Head>();
  const wanted = traceId === undefined ? undefined : Buffer.from(traceId, "hex");
  let startUs = 0;
  for (let index = 0, at = 0; at < ids.length; index++, at += TRACE_ID_BYTES) {
    const shape = json.shapes[json.shapeOfHead[index] ?? 0] as Shape;
    startUs += json.startsUs[index] ?? 0;
    const isOther =
      wanted !== undefined &&
      (ids[at] !== wanted[0] || ids.compare(wanted, 0, wanted.length, at, at + TRACE_ID_BYTES) !== 0);
    if (isOther && !shape.causes.includes(traceId ?? "")) continue;
    const endUs = startUs + (json.durationsUs[index] ?? 0);
    heads.set(index, headOf(shape, ids.toString("hex", at, at + TRACE_ID_BYTES), startUs / 1000, endUs / 1000));
  }
  return heads;
}

/** With a spread, each head would get a hidden class of its own, and collecting those would take half of the time. */
function headOf(shape: Shape, traceId: string, startTimeMs: number, endTimeMs: number): Head {
  return {
    traceId,
    startTimeMs,
    endTimeMs,
    spans: shape.spans,
    project: shape.project,
    vmId: shape.vmId,
    vmName: shape.vmName,
    group: shape.group,
    route: shape.route,
    name: shape.name,
    service: shape.service,
    isFailed: shape.isFailed,
    isOfApplication: shape.isOfApplication,
    isCheck: shape.isCheck,
    hasRoot: shape.hasRoot,
    beginsInGuest: shape.beginsInGuest,
    isCopy: shape.isCopy,
    isExample: shape.isExample,
    texts: shape.texts,
    causes: shape.causes,
    half: shape.half,
  };
}

export function encodeSpans(entries: readonly Entry[]): Buffer {
  const spans = entries.flatMap((entry) => entry.spans);
  const origins = new Map<string, number>();
  const indexes = new Map<SpanOrigin, number>();
  const indexOf = (origin: SpanOrigin): number =>
    indexes.getOrInsertComputed(origin, () => origins.getOrInsert(JSON.stringify(origin), origins.size));
  for (const { origin } of spans) indexOf(origin);
  const size = spans.reduce((sum, { bytes }) => sum + ORIGIN_BYTES + SPAN_LENGTH_BYTES + bytes.length, 0);
  return pack(`[${[...origins.keys()].join()}]`, size, (body) => {
    let at = 0;
    for (const { origin, bytes } of spans) {
      at = body.writeUIntLE(indexOf(origin), at, ORIGIN_BYTES);
      at = body.writeUIntLE(bytes.length, at, SPAN_LENGTH_BYTES);
      at += bytes.copy(body, at);
    }
  });
}

/** Returns the spans of each head. @throws if the bytes are damaged */
export function decodeSpans(packed: Uint8Array, heads: readonly Head[]): StoredSpan[][] {
  const { json: origins, rest: body } = unpack<readonly SpanOrigin[]>(packed);
  let at = 0;
  function next(): StoredSpan {
    const origin = origins[body.readUIntLE(at, ORIGIN_BYTES)] as SpanOrigin;
    const start = at + ORIGIN_BYTES + SPAN_LENGTH_BYTES;
    at = start + body.readUIntLE(at + ORIGIN_BYTES, SPAN_LENGTH_BYTES);
    return { origin, bytes: body.subarray(start, at) };
  }
  return heads.map(({ spans }) => Array.from({ length: spans }, next));
}

/** @throws if the bytes are damaged */
export function hasAllTexts(packedSpans: Uint8Array, texts: readonly string[]): boolean {
  const { rest } = unpack(packedSpans);
  return texts.every((text) => rest.includes(text));
}

/** Most blocks fit into it. A buffer for each would wait for the garbage collector, and double the thread's memory. */
const scratch = Buffer.allocUnsafeSlow(512 * 1024);

/** The size before compression comes first, so that reading needs only one buffer. */
function pack(json: string, restBytes: number, writeRest: (rest: Buffer) => void): Buffer {
  const restStart = LENGTH_BYTES + Buffer.byteLength(json);
  const length = restStart + restBytes;
  const plain = length <= scratch.length ? scratch.subarray(0, length) : Buffer.allocUnsafe(length);
  plain.write(json, plain.writeUInt32LE(restStart - LENGTH_BYTES));
  writeRest(plain.subarray(restStart));
  const packed = Buffer.concat([
    Buffer.alloc(LENGTH_BYTES),
    zstdCompressSync(plain, { ...COMPRESSION, pledgedSrcSize: length }),
  ]);
  packed.writeUInt32LE(length);
  return packed;
}

const MAXIMUM_CHUNK_BYTES = 16 * 1024 * 1024;

/** It needs no schema: only this file writes the JSON, and the checksum proves that it is unchanged. */
function unpack<T>(packed: Uint8Array): { readonly json: T; readonly rest: Buffer } {
  const length = new DataView(packed.buffer, packed.byteOffset, packed.length).getUint32(0, true);
  const chunkSize = Math.min(length + LEAST_CHUNK_BYTES, MAXIMUM_CHUNK_BYTES);
  const plain = zstdDecompressSync(packed.subarray(LENGTH_BYTES), { chunkSize });
  if (plain.length !== length) throw new Error("a block is cut off");
  const end = LENGTH_BYTES + plain.readUInt32LE(0);
  return { json: JSON.parse(plain.toString("utf8", LENGTH_BYTES, end)) as T, rest: plain.subarray(end) };
}
