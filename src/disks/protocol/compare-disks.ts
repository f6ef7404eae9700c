/**
 * Compares a disk with its copy by hashes, and sends what differs. That needs no record of changes, so it is right after
 * every kind of crash. Where there is such a record, only its ranges are read.
 *
 *   windows that have data on either side ─► hashes of large blocks ─► where they differ: hashes of small blocks ─► data
 *
 * The guest may write meanwhile, if each of its writes also goes to the copy. A block that is equal once stays so. One that
 * differs is read and sent under a lock, so that older data never overwrites a write of the guest.
 */
import { hash } from "node:crypto";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { ALLOCATION, type ByteRange, hasData, isIoError } from "#nbd/nbd-client.ts";
import type { CopySession, SessionAnswer, SessionRequest } from "./copy-session.ts";
import type { ScrubResult } from "#runtime/runtime.ts";
import type { BlockDevice, ByteRanges } from "../ports.ts";

export interface ComparedDisk {
  readonly name: string;
  readonly source: BlockDevice;
  readonly session: CopySession;
  /**
   * No new write of the guest to this range reaches the copy during `work`.
   * @returns the writes that were under way or held back meanwhile
   */
  readonly whileLocked: (range: ByteRange, work: () => Promise<void>) => Promise<readonly ByteRange[]>;
}

interface Block extends ByteRange {
  readonly data: Buffer;
}

const WINDOW_BYTES = 2 ** 23;
const LARGE_BLOCK_BYTES = 2 ** 18;
const SMALL_BLOCK_BYTES = 2 ** 12;
/** The guest's writes to a locked range wait until it is sent. */
const MAXIMUM_LOCK_BYTES = 2 ** 21;
/** The other host syncs each of them. */
const MAXIMUM_BATCH_RANGES = 128;
const DIGEST_BYTES = 16;
/** Beyond that, a scrub only counts. */
const MAXIMUM_SUSPECTS = 10_000;
const ZEROS = Buffer.alloc(LARGE_BLOCK_BYTES);

/** A source to which nobody writes needs no lock. */
export const withoutLock: ComparedDisk["whileLocked"] = async (_range, work) => (await work(), []);

/** Makes the copy equal to the source. @param within limits it to these ranges, which may reach beyond the disk's end */
export async function sendDifferences(disk: ComparedDisk, within?: readonly ByteRange[]): Promise<void> {
  const windows = within?.flatMap((range) => splitIntoWindows(range, disk.source.sizeBytes));
  for await (const suspect of findSuspects(disk, windows ?? (await findUsedWindows(disk)), async () => {})) {
    await disk.whileLocked(suspect, async () => {
      const { differing, dataOf } = await compare(disk, suspect, SMALL_BLOCK_BYTES);
      await sendBlocks(
        disk,
        differing.map((block) => ({ ...block, data: dataOf(block) })),
      );
    });
  }
}

/** Makes the copy equal to the source, if the two can differ only in these ranges. */
export async function sendRanges(disk: ComparedDisk, ranges: ByteRanges): Promise<void> {
  const { source, whileLocked } = disk;
  for await (const batch of batchesOf(ranges)) {
    const offset = Math.min(...batch.map((range) => range.offset));
    const end = Math.max(...batch.map((range) => range.offset + range.length));
    const read = async (range: ByteRange): Promise<Block> => ({
      ...range,
      data: await source.read(range.offset, range.length),
    });
    await whileLocked({ offset, length: end - offset }, async () =>
      sendBlocks(disk, await Promise.all(batch.map(read))),
    );
  }
}

/** Writes the first block of the copy again, and returns how many ms the other host has taken for that. */
export async function timeWrite({ name, source, session, whileLocked }: ComparedDisk, clock: Clock): Promise<number> {
  const range = { offset: 0, length: Math.min(SMALL_BLOCK_BYTES, source.sizeBytes) };
  let durationMs = 0;
  await whileLocked(range, async () => {
    const data = await source.read(range.offset, range.length);
    const startMs = clock.monotonicMs();
    // Zeros would not have to reach the drive.
    await session.ask({ kind: "write", disk: name, ranges: [{ ...range, isZero: false }] }, { data });
    durationMs = clock.monotonicMs() - startMs;
  });
  return durationMs;
}

/** Scattered ranges share one lock and one request, or the round trips would take longer than a full comparison. */
async function* batchesOf(ranges: ByteRanges): AsyncGenerator<readonly ByteRange[]> {
  let batch: ByteRange[] = [];
  let batchBytes = 0;
  for await (const { offset, length } of ranges) {
    for (let at = 0; at < length; at += LARGE_BLOCK_BYTES) {
      const piece = { offset: offset + at, length: Math.min(LARGE_BLOCK_BYTES, length - at) };
      batch.push(piece);
      batchBytes += piece.length;
      if (batchBytes < MAXIMUM_LOCK_BYTES && batch.length < MAXIMUM_BATCH_RANGES) continue;
      yield batch;
      batch = [];
      batchBytes = 0;
    }
  }
  if (batch.length > 0) yield batch;
}

async function sendBlocks({ name, session }: ComparedDisk, blocks: readonly Block[]): Promise<void> {
  if (blocks.length === 0) return;
  const marked = blocks.map(({ offset, length, data }) => ({ offset, length, isZero: isZero(data) }));
  const ranges = joinRanges(marked, Infinity, (left, right) => left.isZero === right.isZero);
  const data = Buffer.concat(blocks.flatMap((block, index) => (marked[index]?.isZero ? [] : [block.data])));
  await session.ask({ kind: "write", disk: name, ranges }, { data });
}

/**
 * Number of bytes that differ, in whole small blocks. It changes nothing.
 * @param rest is called after each window, and may wait
 * @param settle waits until writes that the guest has begun have reached the relay
 */
export async function countDifferences(
  disk: ComparedDisk,
  rest = async (): Promise<void> => {},
  settle = rest,
): Promise<number> {
  const found: { readonly suspect: ByteRange; readonly offsets: ReadonlySet<number> }[] = [];
  let blocks = 0;
  for await (const suspect of findSuspects(disk, await findUsedWindows(disk), rest)) {
    const offsets = await findQuietDifferences(disk, suspect);
    if (found.length === MAXIMUM_SUSPECTS) blocks += offsets.size;
    else if (offsets.size > 0) found.push({ suspect, offsets });
  }
  if (found.length > 0) await settle();
  for (const { suspect, offsets } of found) {
    blocks += offsets.intersection(await findQuietDifferences(disk, suspect)).size;
  }
  return blocks * SMALL_BLOCK_BYTES;
}

/**
 * Works like `countDifferences`, but ends at the first range that one side cannot read. That side is the damaged one,
 * whatever else differs.
 */
export async function scrubDisk(
  disk: ComparedDisk,
  rest: () => Promise<void>,
  settle: () => Promise<void>,
): Promise<ScrubResult> {
  const { name, source, session } = disk;
  let unreadable: ScrubResult | undefined;
  const read: BlockDevice["read"] = (offset, length) =>
    source.read(offset, length).catch((error: unknown) => {
      if (isIoError(error)) unreadable ??= { disk: name, bytes: length, unreadableSide: "source" };
      throw error;
    });
  const ask: CopySession["ask"] = async (request, options) => {
    const answer = await session.ask(request, options);
    if (answer.isUnreadable !== true || request.kind !== "hash") return answer;
    unreadable ??= { disk: name, bytes: request.length, unreadableSide: "copy" };
    throw new BlixardError("FILE_UNUSABLE", `the copy of disk ${name} cannot be read`);
  };
  try {
    const watched = { ...disk, source: { ...source, read }, session: { ...session, ask } };
    return { disk: name, bytes: await countDifferences(watched, rest, settle) };
  } catch (error) {
    if (unreadable === undefined) throw error;
    return unreadable;
  }
}

/** Offsets of the small blocks that differ, although no write to them is under way. */
async function findQuietDifferences(disk: ComparedDisk, suspect: ByteRange): Promise<ReadonlySet<number>> {
  let differing: readonly ByteRange[] = [];
  const touched = await disk.whileLocked(suspect, async () => {
    ({ differing } = await compare(disk, suspect, SMALL_BLOCK_BYTES));
  });
  const isTouched = (block: ByteRange): boolean =>
    touched.some(({ offset, length }) => offset < block.offset + block.length && block.offset < offset + length);
  return new Set(differing.filter((block) => !isTouched(block)).map(({ offset }) => offset));
}

/** Ranges that differed when they were read. That may be due to a write that was under way. */
async function* findSuspects(
  disk: ComparedDisk,
  windows: readonly ByteRange[],
  rest: () => Promise<void>,
): AsyncGenerator<ByteRange> {
  for (const window of windows) {
    yield* joinRanges((await compare(disk, window, LARGE_BLOCK_BYTES)).differing, MAXIMUM_LOCK_BYTES);
    await rest();
  }
}

async function findUsedWindows({ name, source, session }: ComparedDisk): Promise<readonly ByteRange[]> {
  const { sizeBytes } = source;
  const [own, other] = await Promise.all([markWindows(source), session.ask({ kind: "windows", disk: name })]);
  const all = splitIntoWindows({ offset: 0, length: sizeBytes }, sizeBytes);
  return all.filter((_, index) => own[index] !== 0 || other.data[index] !== 0);
}

function splitIntoWindows({ offset: start, length }: ByteRange, sizeBytes: number): ByteRange[] {
  const end = Math.min(start + length, sizeBytes);
  const windows: ByteRange[] = [];
  for (let offset = start; offset < end; offset += WINDOW_BYTES)
    windows.push({ offset, length: Math.min(WINDOW_BYTES, end - offset) });
  return windows;
}

async function compare({ name, source, session }: ComparedDisk, range: ByteRange, blockBytes: number) {
  const [data, { data: digests }] = await Promise.all([
    source.read(range.offset, range.length),
    session.ask({ kind: "hash", disk: name, ...range, blockBytes }),
  ]);
  const dataOf = ({ offset, length }: ByteRange): Buffer =>
    data.subarray(offset - range.offset, offset - range.offset + length);
  const differing: ByteRange[] = [];
  for (let at = 0, index = 0; at < range.length; at += blockBytes, index++) {
    const block = { offset: range.offset + at, length: Math.min(blockBytes, range.length - at) };
    const digest = digests.subarray(index * DIGEST_BYTES, (index + 1) * DIGEST_BYTES);
    const isBlank = digest.length === DIGEST_BYTES && isZero(digest);
    if (!(isBlank ? isZero(dataOf(block)) : digestOf(dataOf(block)).equals(digest))) differing.push(block);
  }
  return { differing, dataOf };
}

/** This is the other host's half. */
export async function answerComparison(
  disk: BlockDevice,
  request: SessionRequest,
  data: Buffer,
): Promise<SessionAnswer> {
  if (request.kind === "windows") return { data: await markWindows(disk) };
  if (request.kind === "hash") {
    try {
      return { data: hashBlocks(await disk.read(request.offset, request.length), request.blockBytes) };
    } catch (error) {
      if (isIoError(error)) return { isUnreadable: true };
      throw error;
    }
  }
  if (request.kind !== "write" || request.ranges.reduce((sum, { length }) => sum + length, 0) > WINDOW_BYTES) {
    throw new BlixardError("INVALID_ARGUMENT", "the request is no part of a comparison");
  }
  let end = 0;
  const writes = request.ranges.map(({ offset, length, isZero }) =>
    isZero ? disk.writeZeros(offset, length) : disk.write(offset, data.subarray(end, (end += length))),
  );
  await Promise.all(writes);
  return {};
}

/** One byte for each window: 1 if it may contain something other than zeros. */
async function markWindows(disk: BlockDevice): Promise<Buffer> {
  const windows = Buffer.alloc(Math.ceil(disk.sizeBytes / WINDOW_BYTES));
  for await (const { offset, length } of disk.ranges(ALLOCATION, hasData)) {
    windows.fill(1, Math.floor(offset / WINDOW_BYTES), Math.ceil((offset + length) / WINDOW_BYTES));
  }
  return windows;
}

/** The beginning of each block's SHA-256. Zeros stand for a block of zeros. */
function hashBlocks(data: Buffer, blockBytes: number): Buffer {
  const digests = Buffer.alloc(Math.ceil(data.length / blockBytes) * DIGEST_BYTES);
  for (let at = 0, index = 0; at < data.length; at += blockBytes, index++) {
    const block = data.subarray(at, at + blockBytes);
    if (!isZero(block)) digestOf(block).copy(digests, index * DIGEST_BYTES);
  }
  return digests;
}

const digestOf = (block: Buffer): Buffer => hash("sha256", block, "buffer").subarray(0, DIGEST_BYTES);
const isZero = (block: Buffer): boolean => block.equals(ZEROS.subarray(0, block.length));

function joinRanges<Range extends ByteRange>(
  ranges: readonly Range[],
  maximumBytes: number,
  belongTogether: (left: Range, right: Range) => boolean = () => true,
): Range[] {
  const joined: Range[] = [];
  for (const range of ranges) {
    const last = joined.at(-1);
    const follows = last !== undefined && last.offset + last.length === range.offset && belongTogether(last, range);
    if (follows && last.length < maximumBytes)
      joined[joined.length - 1] = { ...last, length: last.length + range.length };
    else joined.push(range);
  }
  return joined;
}
