/**
 * All files of a node's history, within their limit. Every method blocks, so the daemon calls them in another thread.
 * Arguments and results are plain values.
 *
 * History is worth less than the store and the guests, whose disk it shares. It gives its room back when the disk fills
 * up, and a file that is damaged is removed.
 */
import { addCount } from "#base/maps.ts";
import { isDiskFull as isSystemDiskFull } from "#base/system-error.ts";
import { type CallBatch, seriesIn } from "#model/calls/call-counts.ts";
import type { CallQuery } from "#model/calls/call-query.ts";
import type { RequestMoment, TraceChoice } from "#model/telemetry/trace-history.ts";
import type { TraceQuery, TraceScope } from "#model/telemetry/trace-search.ts";
import { CALL_FILE, CallFile } from "./calls/call-file.ts";
import { readCalls } from "./calls/read-calls.ts";
import { CHART_FILE, ChartFile, type SeriesPoint } from "./chart-file.ts";
import { DamagedFileError, isDiskFull } from "./database.ts";
import type { HistoryFolder } from "./history-folder.ts";
import { createBlockReader } from "./traces/block-reader.ts";
import { type Entry, entriesOf, mergeEntries, type SpanBatch } from "./traces/entry.ts";
import { findHalves, type Search, searchTraces, summarizeTraces } from "./traces/find-traces.ts";
import { collect, headsOf, readTrace } from "./traces/read-trace.ts";
import { readerAt, readSpanFacts } from "./traces/span-facts.ts";
import { type Time, TraceFiles } from "./traces/trace-files.ts";

export interface HistoryLimits {
  /** All files together. */
  readonly bytes: number;
  readonly traceRetentionMs: number;
}

export type LossReason = "disk_full" | "no_room" | "too_large" | "queue_full" | "not_written";

/** It has what has happened since the last report. */
export interface HistoryReport {
  readonly usedBytes: number;
  /** Nothing is written until the disk has room again. */
  readonly isDiskFull: boolean;
  /** The batches of calls of this write are lost. */
  readonly lacksCalls: boolean;
  readonly lostSpans: ReadonlyMap<LossReason, number>;
  readonly lostPoints: ReadonlyMap<LossReason, number>;
  readonly damagedFiles: readonly { readonly name: string; readonly reason: string }[];
}

export type HistoryFiles = ReturnType<typeof openHistoryFiles>;

const MEBIBYTE = 1024 * 1024;
/** The store ends if it cannot allocate the next file of its log, which has 64 MB. */
export const LEAST_FREE_BYTES = 128 * MEBIBYTE;
/** The history keeps this much on a disk that fills up, because the latest traces may say why it does. */
const LEAST_KEPT_BYTES = 16 * MEBIBYTE;
/** The logs of SQLite, free pages, and what arrives until the next eviction. */
const WORKING_BYTES = 5 * MEBIBYTE;
const CHARTS_SHARE = 0.25;
const CALLS_SHARE = 0.25;
/** Each eviction of counts looks at all their blocks, so it makes room for a while. */
const CALLS_SLACK = 0.05;
/** Evicting takes a while for a few blocks, but little longer for many. */
const EVICTION_SLACK = 0.01;
/** A busy machine may take longer for the same work, but a server waits only 2 s for the answer. */
const SEARCH_LIMIT = { cpuMs: 500, wallMs: 1700 };

/** It opens nothing before the first call. */
export function openHistoryFiles(folder: HistoryFolder, limits: HistoryLimits, clock: Time) {
  let openTraces: TraceFiles | undefined;
  let openCharts: ChartFile | undefined;
  const traces = (): TraceFiles => (openTraces ??= new TraceFiles(folder, clock, limits.traceRetentionMs));
  const charts = (): ChartFile => (openCharts ??= new ChartFile(folder));
  let openCalls: CallFile | undefined;
  let hasCallFile: boolean | undefined;
  /** Only a node that has counted a call has this file. */
  const calls = (isNeeded = false): CallFile | undefined => {
    hasCallFile = isNeeded || (hasCallFile ?? folder.list().includes(CALL_FILE));
    return hasCallFile ? (openCalls ??= new CallFile(folder)) : undefined;
  };
  let news = noNews();

  function close(): void {
    openTraces?.close();
    openCharts?.database.close();
    openCalls?.database.close();
    [openTraces, openCharts, openCalls] = [undefined, undefined, undefined];
  }

  function removeCharts(): void {
    openCharts?.database.close();
    openCharts = undefined;
    folder.remove(CHART_FILE);
  }

  function removeCalls(): void {
    openCalls?.database.close();
    [openCalls, hasCallFile] = [undefined, false];
    folder.remove(CALL_FILE);
  }

  /** Repeats the work without each file that turns out to be damaged. A new file that is damaged again is an error. */
  function repairing<T>(work: () => T): T {
    for (const removed = new Set<string>(); ;) {
      try {
        return work();
      } catch (error) {
        if (!(error instanceof DamagedFileError) || removed.has(error.fileName)) throw error;
        removed.add(error.fileName);
        if (error.fileName === CHART_FILE) removeCharts();
        else if (error.fileName === CALL_FILE) removeCalls();
        else traces().remove(error.fileName);
        news.damagedFiles.push({ name: error.fileName, reason: String(error.cause) });
      }
    }
  }

  /** Returns false if the disk is full. */
  function unlessFull(work: () => void): boolean {
    try {
      repairing(work);
      return true;
    } catch (error) {
      if (isDiskFull(error) || isSystemDiskFull(error) || folder.space().freeBytes < MEBIBYTE) return false;
      throw error;
    }
  }

  const callBytes = (): number => calls()?.database.usedBytes() ?? 0;
  const usedBytes = (): number => traces().usedBytes() + charts().database.usedBytes() + callBytes();

  function keepWithinLimit(): void {
    const { freeBytes, reserveBytes } = folder.space();
    const affordableBytes = usedBytes() + freeBytes - Math.max(reserveBytes, 2 * LEAST_FREE_BYTES);
    const roomBytes = limits.bytes - WORKING_BYTES;
    // Charts are small, and a year of them must not go because the disk was full for an hour.
    if (charts().database.usedBytes() > roomBytes * CHARTS_SHARE)
      addCount(news.lostPoints, "no_room", charts().evict());
    // Counts can be large, so on a full disk they lose their short steps.
    const forCalls = Math.min(roomBytes * CALLS_SHARE, Math.max(affordableBytes * CALLS_SHARE, LEAST_KEPT_BYTES));
    if (callBytes() > forCalls)
      addCount(news.lostPoints, "no_room", calls()?.evict(callBytes() - forCalls * (1 - CALLS_SLACK)) ?? 0);
    const forTraces = Math.min(roomBytes, affordableBytes) - charts().database.usedBytes() - callBytes();
    const leastBytes = Math.min(roomBytes * (1 - CHARTS_SHARE) - Math.min(callBytes(), forCalls), LEAST_KEPT_BYTES);
    const allowedBytes = Math.max(forTraces, leastBytes);
    if (traces().usedBytes() <= allowedBytes) return;
    const reason = affordableBytes < roomBytes ? "disk_full" : "no_room";
    const slackBytes = Math.min(allowedBytes * EVICTION_SLACK, MEBIBYTE);
    traces().evict(allowedBytes - slackBytes, (spans) => addCount(news.lostSpans, reason, spans));
  }

  function write(
    entries: readonly Entry[],
    points: readonly SeriesPoint[],
    counts: readonly CallBatch[],
  ): HistoryReport {
    // An operator who needs room may delete files. If they stayed open, they would keep it, and vanish at the next start.
    if (openCharts !== undefined && !folder.has(CHART_FILE)) removeCharts();
    if (openCalls !== undefined && !folder.has(CALL_FILE)) removeCalls();
    openTraces?.forgetMissing();
    const hasRoom = folder.space().freeBytes >= LEAST_FREE_BYTES;
    const hasSpans = hasRoom && unlessFull(() => traces().add(entries));
    const hasPoints = hasRoom && (points.length === 0 || unlessFull(() => charts().add(points, clock.now())));
    const hasCalls = counts.length === 0 || (hasRoom && unlessFull(() => calls(true)?.add(counts, clock.now())));
    if (!hasCalls) addCount(news.lostPoints, "disk_full", seriesIn(counts));
    if (!hasSpans) for (const { head } of entries) addCount(news.lostSpans, "disk_full", head.spans);
    if (!hasPoints) addCount(news.lostPoints, "disk_full", points.length);
    const isSealed = hasRoom && unlessFull(() => traces().seal()) && unlessFull(() => calls()?.rollUp(clock.now()));
    traces().expire();
    if (!unlessFull(keepWithinLimit) && folder.sizeBytes() > LEAST_KEPT_BYTES) {
      addCount(news.lostSpans, "disk_full", traces().removeOldest());
    }
    const isWritten = hasSpans && hasPoints && hasCalls && isSealed;
    const report = { ...news, usedBytes: folder.sizeBytes(), isDiskFull: !isWritten, lacksCalls: !hasCalls };
    news = noNews();
    return report;
  }

  const spansOf = (batches: readonly SpanBatch[]): Entry[] => batches.flatMap((batch) => [...entriesOf(batch)]);

  /** The result says whether a question that begins now has run out of time. */
  function startTimer(): () => boolean {
    const [startMs, before] = [clock.monotonicMs(), process.threadCpuUsage()];
    return () => {
      const wallMs = clock.monotonicMs() - startMs;
      if (wallMs < SEARCH_LIMIT.cpuMs) return false;
      const { user, system } = process.threadCpuUsage(before);
      return wallMs > SEARCH_LIMIT.wallMs || (user + system) / 1000 > SEARCH_LIMIT.cpuMs;
    };
  }

  function searching<T>(work: (search: Search) => T): T {
    return repairing(() => work({ files: traces().current(), isOutOfTime: startTimer() }));
  }

  function copiedSpanIds(traceId: string): ReadonlySet<string> {
    const reader = createBlockReader();
    const heads = [...headsOf(traces().current(), reader, traceId, (head) => head.traceId === traceId && head.isCopy)];
    return new Set(collect(reader, heads, Infinity).spans.map(({ bytes }) => spanIdOf(bytes)));
  }

  return {
    /** It also seals, expires and evicts, so call it now and then without anything to write. */
    write: (batches: readonly SpanBatch[], points: readonly SeriesPoint[], counts: readonly CallBatch[] = []) =>
      write(mergeEntries(spansOf(batches)), points, counts),
    writeCopies(batches: readonly SpanBatch[]): HistoryReport {
      const known = new Map<string, ReadonlySet<string>>();
      const isNew = ({ head, spans }: Entry): boolean => {
        const ids = known.getOrInsertComputed(head.traceId, () => repairing(() => copiedSpanIds(head.traceId)));
        return spans.every(({ bytes }) => !ids.has(spanIdOf(bytes)));
      };
      return write(mergeEntries(spansOf(batches).filter(isNew)), [], []);
    },
    readTrace: (traceId: string, choice: TraceChoice) =>
      repairing(() => readTrace(traces().current(), traceId, choice)),
    search: (query: TraceQuery) => searching((search) => searchTraces(search, query)),
    summarize: (traceIds: readonly string[], scope: TraceScope) =>
      searching((search) => summarizeTraces(search, traceIds, scope)),
    findHalves: (moments: readonly RequestMoment[], projects: TraceScope["projects"]) =>
      searching((search) => findHalves(search, moments, projects)),
    readChart: (name: string, historyMs: number) => repairing(() => charts().read(name, historyMs, clock.now())),
    readCalls: (query: CallQuery) => repairing(() => readCalls(calls(), query, startTimer())),
    close,
  };
}

function noNews() {
  const damagedFiles: HistoryReport["damagedFiles"][number][] = [];
  return { lostSpans: new Map<LossReason, number>(), lostPoints: new Map<LossReason, number>(), damagedFiles };
}

function spanIdOf(bytes: Uint8Array): string {
  return readSpanFacts(readerAt(bytes)).spanId;
}
