/** Merges readings into one page of limited size. A node does this with its VMs, and a server with the nodes. Pure. */
import {
  type LogBatch,
  type LogCursor,
  type LogEntry,
  type LogPage,
  logQueryLimits,
  type PartReading,
} from "./log-query.ts";

export interface PageBuilder {
  /** The page takes no batch of a higher rank. */
  readonly horizon: number;
  add(page: LogPage): void;
  build(): LogPage;
}

export function createPageBuilder(pageSize: number): PageBuilder {
  const readings = new Map<string, PartReading>();
  let horizon = Infinity;

  function trim(): void {
    const all = [...readings.values()].flatMap(({ batches }) => batches).toSorted((a, b) => a.rank - b.rank);
    const kept = new Set<LogBatch>();
    const room = createPageRoom(pageSize);
    for (const batch of all) {
      if (batch.rank > horizon || room.isFull()) {
        horizon = Math.min(horizon, batch.rank);
        break;
      }
      room.take(batch.entries);
      kept.add(batch);
    }
    for (const [part, reading] of readings) {
      const firstCut = reading.batches.find((batch) => !kept.has(batch));
      if (firstCut === undefined) continue;
      const batches = reading.batches.filter((batch) => kept.has(batch));
      readings.set(part, { ...reading, batches, offset: firstCut.offset });
    }
  }

  return {
    get horizon() {
      return horizon;
    },
    add(page) {
      for (const reading of page.readings) {
        // The node of a disk copy has the beginning of the same part.
        if (reading.endOffset > (readings.get(reading.part)?.endOffset ?? -1)) readings.set(reading.part, reading);
      }
      const before = horizon;
      horizon = Math.min(horizon, page.horizon ?? Infinity);
      if (horizon < before || page.readings.some(({ batches }) => batches.length > 0)) trim();
    },
    build: () => ({ readings: [...readings.values()], horizon: horizon === Infinity ? undefined : horizon }),
  };
}

export function createPageRoom(pageSize: number) {
  let count = 0;
  let length = 0;
  return {
    isFull: (): boolean => count >= pageSize || length >= logQueryLimits.pageLength,
    take(entries: readonly LogEntry[]): void {
      count += entries.length;
      for (const { text, attributes } of entries) length += text.length + Object.entries(attributes).join().length;
    },
  };
}

/** The oldest comes first. Entries of one VM with the same time stay in the order in which they were written. */
export function entriesOfPage({ readings }: LogPage, { isBackward }: LogCursor): readonly LogEntry[] {
  return readings
    .flatMap(({ batches }) => (isBackward ? batches.toReversed() : batches).flatMap(({ entries }) => entries))
    .toSorted((one, other) => one.timeMs - other.timeMs);
}

/** A part that was not read keeps its offset, because its node may return. Those unread for longest give way. */
export function cursorAfter({ readings }: LogPage, cursor: LogCursor): LogCursor {
  const read = new Set(readings.map(({ part }) => part));
  const offsets = [
    ...readings.map(({ part, offset }) => ({ part, offset })),
    ...cursor.offsets.filter(({ part }) => !read.has(part)),
  ];
  return { ...cursor, hasBegun: true, offsets: offsets.slice(0, logQueryLimits.parts) };
}

/** Returns the cursor for what is written after the first page from the end. */
export function cursorAtEnd({ readings }: LogPage, startTimeMs: number): LogCursor {
  const offsets = readings.map(({ part, endOffset }) => ({ part, offset: endOffset }));
  return { isBackward: false, hasBegun: true, startTimeMs, offsets };
}
