/** Answers a server's query for one page of logs (`model/log/log-query.ts`), with a limited amount of work. */
import type { Clock } from "#base/clock.ts";
import { createSlots } from "#base/slots.ts";
import { createTurns, type Turns } from "#base/turns.ts";
import { chooserOf, type FormerVm } from "#model/log/kept-logs.ts";
import { entriesOfFrame, matcherOf, noticeOfGap } from "#model/log/log-entries.ts";
import { isAllBefore } from "#model/log/log-frames.ts";
import { createPageBuilder, createPageRoom } from "#model/log/log-page.ts";
import type { LogBatch, LogPage, LogQuery, NodeLogPage, PresentVm } from "#model/log/log-query.ts";
import { type LogFile, missingStays } from "#model/vm/vm-log.ts";
import type { LogFiles } from "#runtime/log-files.ts";
import type { SearchLogs } from "../machines.ts";
import type { LogCourier } from "./log-courier.ts";
import { findTime, framesBefore, lengthOf, type StoredPart, wholeLines } from "./read-frames.ts";

export interface LogSearchOptions {
  readonly logFiles: LogFiles;
  readonly logs: Pick<LogCourier, "withFiles" | "deletedVms">;
  readonly clock: Clock;
}

/** One project gets half of them. */
export const CONCURRENT_SEARCHES = 4;
/** The VMs of one query share this. */
export const WORK_BYTES = 4 * 1024 * 1024;
/** A line costs as much time as this many further bytes. */
const ENTRY_BYTES = 100;

export function createLogSearch({ logFiles, logs, clock }: LogSearchOptions): SearchLogs {
  const slots = createSlots(CONCURRENT_SEARCHES);
  const turns = createTurns(clock);

  async function chooseDeleted({ projectId, present, deleted, deletedLimit, filter }: LogQuery) {
    const all = deleted === undefined ? [] : (await logs.deletedVms(projectId)).filter(chooserOf(deleted));
    const presentIds = new Set(present.map(({ id }) => id));
    // If there are too many, those count that have ended nearest to the end of the period. So `until` reaches every VM.
    const distanceOf = ({ leaveTimeMs }: FormerVm): number =>
      filter.untilMs === 0 ? -leaveTimeMs : Math.abs(leaveTimeMs - filter.untilMs);
    const wanted = all
      .filter(({ id, leaveTimeMs }) => !presentIds.has(id) && leaveTimeMs >= filter.sinceMs)
      .toSorted((one, other) => distanceOf(one) - distanceOf(other))
      .map(({ id, name, owner }): PresentVm => ({ id, name, version: owner?.version ?? 0, earlier: [] }))
      .filter(({ version }) => filter.version === 0 || version === filter.version);
    const vms = wanted.slice(0, deletedLimit);
    return { vms, omittedVmCount: wanted.length - vms.length, hasDeletedVms: all.length > 0 };
  }

  async function search(query: LogQuery, signal: AbortSignal): Promise<NodeLogPage> {
    const { isBackward, hasBegun } = query.cursor;
    const { vms: deleted, ...counts } = await chooseDeleted(query);
    const newestFirst = [...query.present, ...deleted];
    const offsets = new Map(query.cursor.offsets.map(({ part, offset }) => [part, offset]));
    const page = createPageBuilder(query.pageSize);
    const missingNodeIds = new Set<string>();

    async function readVm(vm: PresentVm, all: readonly LogFile[]): Promise<void> {
      const missing = missingStays(all, vm.earlier);
      // Right after a move, a follower waits for the last lines from the old node, so that it gets them in order.
      const awaited = hasBegun && !isBackward ? missing.find(({ isExpected }) => isExpected) : undefined;
      for (const stay of missing) if (stay !== awaited) missingNodeIds.add(stay.nodeId);
      const parts = Map.groupBy(all, ({ epoch }) => epoch);
      const workBytes = WORK_BYTES / newestFirst.length / parts.size;
      for (const [epoch, files] of parts) {
        const part = `${vm.id}/${epoch}`;
        const offset = offsets.get(part);
        const isAfterFirstPage = isBackward && hasBegun && offset === undefined;
        if (isAfterFirstPage || epoch > (awaited?.epoch ?? Infinity)) continue;
        const order = { query, vm, part, offset, workBytes, horizon: page.horizon, turns };
        page.add(await readPart({ logFiles, vmId: vm.id, files }, order));
      }
    }

    // In this order, the first VMs fill the page, and little is read of the others.
    for (const vm of isBackward ? newestFirst : newestFirst.toReversed()) {
      await logs.withFiles(vm.id, (files) => readVm(vm, files), signal);
    }
    return { ...page.build(), ...counts, missingNodeIds: [...missingNodeIds] };
  }

  return (query, signal) => slots.run(signal, () => search(query, signal), query.projectId);
}

interface PartOrder {
  readonly query: LogQuery;
  readonly vm: PresentVm;
  readonly part: string;
  /** Undefined: the reader has not seen this part yet. */
  readonly offset: number | undefined;
  readonly workBytes: number;
  readonly horizon: number;
  readonly turns: Turns;
}

async function readPart(stored: StoredPart, order: PartOrder): Promise<LogPage> {
  const { query, vm, part } = order;
  const { isBackward } = query.cursor;
  const { sinceMs } = query.filter;
  const matches = matcherOf(query.filter);
  const room = createPageRoom(query.pageSize);
  const batches: LogBatch[] = [];
  let offset = order.offset ?? (await firstOffsetOf(stored, query));
  const endOffset = isBackward && order.offset === undefined ? offset : lengthOf(stored);
  let { workBytes } = order;
  let rank = -Infinity;
  const pageOf = (horizon?: number): LogPage => ({ readings: [{ part, offset, endOffset, batches }], horizon });

  for await (const frame of wholeLines(stored, offset, isBackward)) {
    if (isBackward && isAllBefore(frame, sinceMs)) break;
    rank = Math.max(rank, isBackward ? -frame.timeMs : frame.timeMs);
    if (rank > order.horizon || workBytes <= 0 || room.isFull()) return pageOf(rank);
    const all = entriesOfFrame(frame, vm);
    const gapBytes = isBackward ? offset - frame.endOffset : frame.offset - offset;
    const gap = gapBytes > 0 ? [noticeOfGap(gapBytes, frame.timeMs, vm)] : [];
    const entries = isBackward ? [...all.filter(matches), ...gap] : [...gap, ...all.filter(matches)];
    if (entries.length > 0) batches.push({ rank, offset, entries });
    room.take(entries);
    workBytes -= frame.escaped.length + (1 + all.length) * ENTRY_BYTES;
    offset = isBackward ? frame.offset : frame.endOffset;
    await order.turns.end();
  }
  return pageOf();
}

async function firstOffsetOf(stored: StoredPart, { cursor, filter }: LogQuery): Promise<number> {
  // The files may end within a frame that is still being written.
  if (cursor.isBackward) return (await framesBefore(stored, Infinity).next()).value?.endOffset ?? 0;
  const timeMs = Math.max(cursor.startTimeMs, filter.sinceMs);
  return timeMs === 0 ? 0 : findTime(stored, timeMs);
}
