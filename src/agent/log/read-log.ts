/** Reads the serial log of a VM on its node: the parts from earlier nodes, then what its guests have written here. */
import type { Clock } from "#base/clock.ts";
import { pause } from "#base/waiting.ts";
import {
  type EarlierStay,
  endOf,
  type LogFile,
  type LogPosition,
  orderLogFiles,
  ownBaseOf,
  partsOf,
} from "#model/vm/vm-log.ts";
import type { LogFiles } from "#runtime/log-files.ts";
import type { LogChunk, ReadLogOptions } from "../machines.ts";

export interface VmLogSource {
  readonly logFiles: LogFiles;
  readonly vmId: string;
  /** The VM has this epoch on this node. */
  readonly epoch: number;
  readonly clock: Clock;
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
  let position = options.after ?? (await startOfTail(source, files, options));

  function chunkOf(at: LogPosition, data: Uint8Array): LogChunk {
    const skippedBytes = Math.max(0, at.offset - (at.epoch === position.epoch ? position.offset : 0));
    position = { epoch: at.epoch, offset: at.offset + data.length };
    return { data, skippedBytes, end: position };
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
  if (position.epoch < epoch) position = { epoch, offset: base };
  // The reader must know where it is, even if the VM moves before there is new output.
  yield chunkOf(position, NOTHING);
  for await (const { offset, data } of logFiles.follow(vmId, Math.max(0, position.offset - base), signal)) {
    yield chunkOf({ epoch, offset: base + offset }, data);
  }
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
    const complete = partsOf(files).flatMap((part) => (part.isComplete ? part.epoch : []));
    const missing = earlier.filter((stay) => !complete.includes(stay.epoch));
    const isWorthWaiting = missing.some(({ isExpected }) => isExpected) && clock.monotonicMs() < untilMs;
    if (!isWorthWaiting || !(await pause(clock, POLL_MS, signal))) return { files, missing };
  }
}

async function startOfTail(
  { logFiles, vmId, epoch: ownEpoch }: VmLogSource,
  files: readonly LogFile[],
  { tailBytes, tailLines }: ReadLogOptions,
): Promise<LogPosition> {
  const last = files.at(-1);
  if (tailLines === 0) return last?.epoch === ownEpoch ? endOf(last) : { epoch: ownEpoch, offset: 0 };
  let left = tailLines ?? tailBytes;
  if (left === 0) return BEGINNING;
  // A line break at the very end begins no line.
  let ignoredBytes = 1;
  for (const { name, epoch, offset, sizeBytes } of files.toReversed()) {
    if (tailLines === undefined) {
      if (sizeBytes >= left) return { epoch, offset: offset + sizeBytes - left };
      left -= sizeBytes;
      continue;
    }
    for (let end = sizeBytes - ignoredBytes; end > 0; end -= BLOCK_BYTES) {
      const start = Math.max(0, end - BLOCK_BYTES);
      const block = await logFiles.read(vmId, name, start, end - start);
      for (let at = block.length - 1; at >= 0; at--) {
        if (block[at] === NEWLINE && --left === 0) return { epoch, offset: offset + start + at + 1 };
      }
    }
    if (sizeBytes > 0) ignoredBytes = 0;
  }
  return BEGINNING;
}
