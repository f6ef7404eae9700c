/** Reads the console's output from the log of a VM: the parts from earlier nodes, then what its guests have written here. */
import type { Clock } from "#base/clock.ts";
import { pause } from "#base/waiting.ts";
import { MAXIMUM_FRAME_BYTES, outputOf, parseFrames } from "#model/log/log-frames.ts";
import {
  type EarlierStay,
  endOf,
  type LogFile,
  type LogPosition,
  missingStays,
  orderLogFiles,
  ownBaseOf,
} from "#model/vm/vm-log.ts";
import type { LogFiles } from "#runtime/log-files.ts";
import type { LogChunk, ReadLogOptions } from "../machines.ts";
import { framesBefore } from "./read-frames.ts";

export interface VmLogSource {
  readonly logFiles: LogFiles;
  readonly vmId: string;
  /** The VM has this epoch on this node. */
  readonly epoch: number;
  readonly clock: Clock;
}

interface TailStart extends LogPosition {
  /** The tail begins after this much output of the frame at this position. */
  readonly unwantedBytes?: number;
}

const BLOCK_BYTES = 256 * 1024;
/** Right after a move, the last output is still on its way from the old node. */
const PATIENCE_MS = 10_000;
const POLL_MS = 50;
const NEWLINE = 0x0a;
const BEGINNING: LogPosition = { epoch: 0, offset: 0 };
const NOTHING = new Uint8Array();

export async function* readVmLog(
  source: VmLogSource,
  options: ReadLogOptions,
  signal: AbortSignal,
): AsyncGenerator<LogChunk> {
  const { logFiles, vmId, epoch } = source;
  const { files, missing } = await awaitParts(source, options.earlier ?? [], signal);
  const start = options.after ?? (await startOfTail(source, files, options));
  const decode = createOutputDecoder(start);
  let position: LogPosition = start;

  function chunkOf(at: LogPosition, data: Uint8Array): LogChunk {
    const skippedBytes = Math.max(0, at.offset - (at.epoch === position.epoch ? position.offset : 0));
    const continues = at.epoch === position.epoch && at.offset === position.offset;
    position = { epoch: at.epoch, offset: at.offset + data.length };
    const { output, pendingBytes } = decode(data, continues);
    return { data: output, skippedBytes, end: { ...position, offset: position.offset - pendingBytes } };
  }

  for (const part of [...new Set([...files, ...missing].map((each) => each.epoch))].toSorted((a, b) => a - b)) {
    const stored = files.filter((file) => file.epoch === part);
    for await (const { data, ...at } of readFrom(source, stored, position)) {
      if (signal.aborted) return;
      yield chunkOf(at, data);
    }
    const missingNodeId = missing.find((stay) => stay.epoch === part && part >= position.epoch)?.nodeId;
    if (missingNodeId !== undefined) yield { data: NOTHING, skippedBytes: 0, missingNodeId };
  }
  const last = files.at(-1);
  // The output before this empty file could not be written.
  if (last?.kind === "own" && last.sizeBytes === 0 && (position.epoch < epoch || position.offset < last.offset))
    yield chunkOf(last, NOTHING);
  if (!options.follow) return;
  const base = ownBaseOf(files, epoch);
  if (position.epoch < epoch) {
    position = { epoch, offset: base };
    decode(NOTHING, false);
  }
  // The reader must know where it is, even if the VM moves before there is new output.
  yield chunkOf(position, NOTHING);
  for await (const { offset, data } of logFiles.follow(vmId, Math.max(0, position.offset - base), signal)) {
    yield chunkOf({ epoch, offset: base + offset }, data);
  }
}

/** The beginning of a frame is pending until the data that continues it. */
function createOutputDecoder({ unwantedBytes = 0 }: TailStart) {
  let pending: Uint8Array = NOTHING;
  return (data: Uint8Array, continues: boolean) => {
    const piece = Buffer.concat([continues ? pending : NOTHING, data]);
    const frames = parseFrames(piece);
    const output = outputOf(frames).subarray(unwantedBytes);
    if (frames.length > 0) unwantedBytes = 0;
    pending = piece.subarray(frames.at(-1)?.endOffset ?? 0).subarray(-MAXIMUM_FRAME_BYTES);
    return { output, pendingBytes: pending.length };
  };
}

/** The content of one part after a position, in blocks. If the part has ended, the last block is empty. */
export async function* readFrom(
  { logFiles, vmId }: Pick<VmLogSource, "logFiles" | "vmId">,
  files: readonly LogFile[],
  from: LogPosition,
): AsyncGenerator<LogPosition & { readonly data: Uint8Array }> {
  for (const { name, kind, epoch, offset, sizeBytes } of files.filter((file) => file.epoch >= from.epoch)) {
    const start = epoch === from.epoch ? Math.max(0, from.offset - offset) : 0;
    if (kind === "end" && name === files.at(-1)?.name) yield { epoch, offset: offset + start, data: NOTHING };
    for (let at = start; at < sizeBytes; at += BLOCK_BYTES) {
      const data = await logFiles.read(vmId, name, at, Math.min(BLOCK_BYTES, sizeBytes - at));
      if (data.length > 0) yield { epoch, offset: offset + at, data };
    }
  }
}

async function awaitParts(
  { logFiles, vmId, epoch, clock }: VmLogSource,
  earlier: readonly EarlierStay[],
  signal: AbortSignal,
) {
  const untilMs = clock.monotonicMs() + PATIENCE_MS;
  for (;;) {
    const files = orderLogFiles(await logFiles.list(vmId), epoch).filter((file) => file.epoch <= epoch);
    const missing = missingStays(files, earlier);
    const isWorthWaiting = missing.some(({ isExpected }) => isExpected) && clock.monotonicMs() < untilMs;
    if (!isWorthWaiting || !(await pause(clock, POLL_MS, signal))) return { files, missing };
  }
}

async function startOfTail(
  { logFiles, vmId, epoch: ownEpoch }: VmLogSource,
  files: readonly LogFile[],
  { tailBytes, tailLines }: ReadLogOptions,
): Promise<TailStart> {
  const last = files.at(-1);
  if (tailLines === 0) return last?.epoch === ownEpoch ? endOf(last) : { epoch: ownEpoch, offset: 0 };
  let left = tailLines ?? tailBytes;
  if (left === 0) return BEGINNING;
  // A line break at the very end begins no line.
  let ignoredBytes = 1;
  for (const [epoch, part] of [...Map.groupBy(files, (file) => file.epoch)].toReversed()) {
    for await (const frame of framesBefore({ logFiles, vmId, files: part }, Infinity)) {
      const output = outputOf([frame]);
      const { offset } = frame;
      if (tailLines === undefined) {
        if (output.length >= left) return { epoch, offset, unwantedBytes: output.length - left };
        left -= output.length;
        continue;
      }
      for (let at = output.length - 1 - ignoredBytes; at >= 0; at--) {
        if (output[at] === NEWLINE && --left === 0) return { epoch, offset, unwantedBytes: at + 1 };
      }
      if (output.length > 0) ignoredBytes = 0;
    }
  }
  return BEGINNING;
}
