/** Joins the pages of `ReadLogs`, for the terminal and for the browser. */
import type { LogEntry, ReadLogsRequest, ReadLogsResponse } from "#gen/api/blixard/v1/log_pb.ts";
import { entryTimeMs, inTimeOrder } from "./log-texts.ts";

export type ReadPage = (
  page: Partial<Pick<ReadLogsRequest, "cursor" | "fromEnd" | "pageSize">>,
) => Promise<ReadLogsResponse>;

export interface LogLines {
  readonly entries: readonly LogEntry[];
  /** It reads what comes after them. */
  readonly cursor: Uint8Array;
}

export const FOLLOW_INTERVAL_MS = 1_000;
/** SDKs collect records for up to five seconds before they send them. */
const LATE_RECORD_MS = 10_000;
const MAXIMUM_HELD_ENTRIES = 5_000;

export async function readTail(readPage: ReadPage, count: number): Promise<LogLines> {
  let page = await readPage({ fromEnd: true, pageSize: Math.max(1, count) });
  const { followCursor } = page;
  let { entries } = page;
  while (page.hasMore && entries.length < count) {
    page = await readPage({ cursor: page.cursor, pageSize: count - entries.length });
    entries = [...page.entries, ...entries];
  }
  return { entries: inTimeOrder(entries).slice(Math.max(0, entries.length - count)), cursor: followCursor };
}

/**
 * Reads up to the present end. The last entries of a page wait for the next one, which may have older records.
 * @returns the cursor at the end
 */
export async function readToEnd(
  readPage: ReadPage,
  from: Uint8Array,
  show: (entries: readonly LogEntry[]) => Promise<void> | void,
): Promise<Uint8Array> {
  let held: LogEntry[] = [];
  for (let cursor = from; ;) {
    const page = await readPage({ cursor });
    held = inTimeOrder([...held, ...page.entries]);
    ({ cursor } = page);
    if (!page.hasMore) {
      await show(held);
      return cursor;
    }
    const settledMs = Math.max(...held.slice(-1).map(entryTimeMs)) - LATE_RECORD_MS;
    const settled = held.findLastIndex((entry) => entryTimeMs(entry) < settledMs) + 1;
    await show(held.splice(0, Math.max(settled, held.length - MAXIMUM_HELD_ENTRIES)));
  }
}

/** Keeps the last lines up to date. If more than a page is new, it skips to the end. */
export async function readNews(readPage: ReadPage, known: LogLines | undefined, count: number): Promise<LogLines> {
  if (known === undefined) return readTail(readPage, count);
  const { entries, cursor, hasMore } = await readPage({ cursor: known.cursor, pageSize: count });
  if (hasMore) return readTail(readPage, count);
  return { entries: inTimeOrder([...known.entries, ...entries]).slice(-count), cursor };
}
