/** Collects spans, points and counts of calls, and hands them to the files together. It never blocks: what does not fit is dropped. */
import type { Clock } from "#base/clock.ts";
import { addCount } from "#base/maps.ts";
import { isWithinShare } from "#base/shares.ts";
import { type CallBatch, seriesIn } from "#model/calls/call-counts.ts";
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import { spanEncoding } from "#telemetry/otlp/encode/encode-spans.ts";
import { RequestQueue } from "#telemetry/otlp/request-queue.ts";
import { holderOfProject, type SpanKeeper, type TracePart } from "#telemetry/span-keeper.ts";
import { createCallQueue, type SentCalls } from "./calls/call-queue.ts";
import type { SeriesPoint } from "./chart-file.ts";
import type { HistoryReport, LossReason } from "./history-files.ts";
import type { HistoryLink } from "./history-link.ts";
import type { SpanBatch } from "./traces/entry.ts";

export interface WriteQueueOptions {
  readonly link: HistoryLink;
  readonly clock: Pick<Clock, "now">;
  readonly onReport: (report: HistoryReport) => void;
  readonly onFailure: (error: unknown) => void;
  readonly onLost: (reason: LossReason, lost: { readonly spans: number; readonly points: number }) => void;
}

export interface WriteQueue extends SpanKeeper {
  addPoint(point: SeriesPoint): void;
  addCalls(batch: CallBatch): void;
  isEmpty(): boolean;
  /** Resolves when the files have answered. It never rejects. */
  flush(): Promise<void>;
  /** Does the same, but the calls of the present step may stay. */
  flushEnded(): Promise<void>;
}

/** So much may wait for a disk that is slow. One holder gets half. */
export const writeQueueLimits = { bytes: 12 * 1024 * 1024, points: 50_000 } as const;
/** The queue does not wait for its time when it has so much. */
const ENOUGH = { bytes: 512 * 1024, spans: 256, points: 2000 };

export function createWriteQueue({ link, clock, onReport, onFailure, onLost }: WriteQueueOptions): WriteQueue {
  const ownSpans: { readonly span: RecordedSpan; readonly part: TracePart }[] = [];
  const batches: SpanBatch[] = [];
  const points: SeriesPoint[] = [];
  const calls = createCallQueue();
  /** These include what the files have not answered yet. */
  const waiting = { bytes: 0, points: 0, bytesOfHolder: new Map<string, number>() };
  let unsentBytes = 0;

  function count(holder: string, bytes: number): void {
    waiting.bytes += bytes;
    addCount(waiting.bytesOfHolder, holder, bytes);
  }

  function add(batch: SpanBatch): void {
    const { bytes, items } = batch.request;
    const heldBytes = waiting.bytesOfHolder.get(batch.holder) ?? 0;
    if (!isWithinShare(heldBytes, writeQueueLimits.bytes - waiting.bytes))
      return onLost("queue_full", { spans: items, points: 0 });
    count(batch.holder, bytes.length);
    unsentBytes += bytes.length;
    // The export still needs the original.
    batches.push({ ...batch, request: { bytes: new Uint8Array(bytes), items } });
  }

  function encodeOwnSpans(): void {
    const alike = Map.groupBy(ownSpans.splice(0), ({ part }) => `${part.isExported} ${part.holder}`);
    for (const some of alike.values()) {
      const { holder = "", isExported = false } = some[0]?.part ?? {};
      const { requests, tooLarge } = encodeRequests(some.map(({ span }) => span));
      if (tooLarge > 0) onLost("too_large", { spans: tooLarge, points: 0 });
      for (const request of requests) add({ holder, isExported, request, arrivalMs: clock.now() });
    }
  }

  async function write(sentCalls: SentCalls): Promise<void> {
    encodeOwnSpans();
    const [sent, sentPoints] = [batches.splice(0), points.splice(0)];
    const sizes = sent.map(({ holder, request }) => ({ holder, bytes: request.bytes.length }));
    let hasCalls = false;
    unsentBytes = 0;
    try {
      const moved = sent.map(({ request }) => request.bytes.buffer as ArrayBuffer);
      const report = await link.call("write", [sent, sentPoints, sentCalls.batches], moved);
      hasCalls = !report.lacksCalls;
      onReport(report);
    } catch (error) {
      onLost("not_written", {
        spans: sent.reduce((sum, { request }) => sum + request.items, 0),
        points: sentPoints.length + seriesIn(sentCalls.batches),
      });
      onFailure(error);
    } finally {
      for (const { holder, bytes } of sizes) count(holder, -bytes);
      waiting.points -= sentPoints.length;
      sentCalls.settle(hasCalls);
    }
  }

  const flushEnded = (): Promise<void> => write(calls.take(clock.now()));

  function flushIfEnough(): void {
    if (unsentBytes >= ENOUGH.bytes || points.length >= ENOUGH.points) flushEnded().catch(onFailure);
  }

  return {
    keepSpan(span, part) {
      if (ownSpans.push({ span, part }) < ENOUGH.spans) return;
      encodeOwnSpans();
      flushIfEnough();
    },
    keepOfVm({ vm: { vmId, vmName, project, owner }, ...spans }) {
      const vm = {
        vmId,
        vmName,
        project,
        owner: owner && { kind: owner.kind, name: owner.name, version: owner.version },
      };
      add({ ...spans, vm, holder: holderOfProject(project), isExported: true, arrivalMs: clock.now() });
      flushIfEnough();
    },
    addPoint(point) {
      if (waiting.points >= writeQueueLimits.points) return onLost("queue_full", { spans: 0, points: 1 });
      waiting.points++;
      points.push(point);
      flushIfEnough();
    },
    addCalls(batch) {
      if (!calls.add(batch)) onLost("queue_full", { spans: 0, points: batch.counted.length });
    },
    isEmpty: () => ownSpans.length + batches.length + points.length === 0 && calls.isEmpty(),
    flush: () => write(calls.take()),
    flushEnded,
  };
}

export function encodeRequests(spans: readonly RecordedSpan[]) {
  const queue = new RequestQueue(spanEncoding);
  const tooLarge = spans.filter((span) => !queue.add(span)).length;
  const requests: SpanBatch["request"][] = [];
  for (let request = queue.take(); request !== undefined; request = queue.take()) requests.push(request);
  return { requests, tooLarge };
}
