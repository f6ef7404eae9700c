/** Fills a history with the recorded spans, again and again with other IDs and times, and then asks it. */
import assert from "node:assert/strict";
import { randomBytes, randomInt } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { deserialize } from "node:v8";
import { createDiskFolder } from "#history/history-folder.ts";
import { linkToThread } from "#history/history-link.ts";
import { createHistory } from "#history/history.ts";
import { spanFields } from "#history/traces/span-facts.ts";
import { nodeHistoryLost } from "#gen/telemetry/metrics.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import { limitOfNode, type TraceQuery, traceSearchLimits } from "#model/telemetry/trace-search.ts";
import { WireReader } from "#telemetry/otlp/encode/wire-reader.ts";
import type { SpansOfVm } from "#telemetry/span-keeper.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { ANY_TRACE } from "#test/support/history-bench.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { serveParent } from "./subject.ts";

export interface HistoryFigures {
  readonly spans: number;
  readonly traces: number;
  readonly arrivedBytes: number;
  readonly diskBytes: number;
  readonly addedMemoryBytes: number;
  readonly cpuSeconds: number;
  readonly longestStallMs: number;
  readonly reads: readonly Times[];
  readonly slowest: readonly Times[];
  readonly failed: readonly Times[];
}

export interface Times {
  readonly wallMs: number;
  readonly cpuMs: number;
}

/** All spans lie in this time, so a question about the last hour can skip none of them. */
const PERIOD_MS = 55 * 60_000;
const QUESTIONS = 21;
const folder = process.argv[2] ?? "";
const recorded = deserialize(readFileSync(join(folder, "spans"))) as readonly SpansOfVm[];

/** Says where a request has its IDs and times. */
function placesIn({ request }: SpansOfVm) {
  const bytes = Buffer.from(request.bytes);
  const places = { bytes, traceIds: [] as number[], spanIds: [] as number[], times: [] as number[] };
  for (const groups = new WireReader(bytes); groups.find(1);) {
    for (const scopes = groups.message(); scopes.find(2);) {
      for (const spans = scopes.message(); spans.find(2);) {
        for (const span = spans.message(); span.next();) {
          const { field, start, end } = span;
          if (field === spanFields.traceId) places.traceIds.push(start);
          else if ((field === spanFields.spanId || field === spanFields.parentSpanId) && end > start)
            places.spanIds.push(start);
          else if (field === spanFields.start || field === spanFields.end) places.times.push(start);
        }
      }
    }
  }
  return places;
}

const requests = recorded.map((spans) => ({ spans, ...placesIn(spans) }));
const idsOf = ({ bytes, traceIds }: (typeof requests)[number]) =>
  traceIds.map((at) => bytes.toString("hex", at, at + 16));

/** The same change to all IDs keeps each trace together. */
function renew(laterMs: number): void {
  const [mask, laterNano] = [randomBytes(16), BigInt(Math.round(laterMs)) * 1_000_000n];
  for (const { bytes, traceIds, spanIds, times } of requests) {
    const change = (at: number, length: number): void => {
      for (let index = 0; index < length; index += 4)
        bytes.writeInt32LE(bytes.readInt32LE(at + index) ^ mask.readInt32LE(index), at + index);
    };
    for (const at of traceIds) change(at, 16);
    for (const at of spanIds) change(at, 8);
    for (const at of times) bytes.writeBigUInt64LE(bytes.readBigUInt64LE(at) + laterNano, at);
  }
}

async function timesOf(ask: (index: number) => Promise<unknown>): Promise<Times[]> {
  const times: Times[] = [];
  for (let index = 0; index < QUESTIONS; index++) {
    const [startMs, before] = [performance.now(), process.cpuUsage()];
    await ask(index);
    const { user, system } = process.cpuUsage(before);
    times.push({ wallMs: performance.now() - startMs, cpuMs: (user + system) / 1000 });
  }
  return times;
}

async function measure(wantedSpans: number): Promise<HistoryFigures> {
  const ofRound = {
    spans: recorded.reduce((sum, { request }) => sum + request.items, 0),
    traces: new Set(requests.flatMap(idsOf)).size,
  };
  const rounds = Math.ceil(wantedSpans / ofRound.spans);
  // This also lets the heap of this thread grow before the memory is measured.
  for (let step = 0; step < 50; step++) renew(-(PERIOD_MS + 4 * 60_000) / 50);
  // Loading the sources has had a peak of its own, which this resets.
  writeFileSync("/proc/self/clear_refs", "5");
  const [before, stalls, telemetry] = [process.memoryUsage.rss(), monitorEventLoopDelay(), createMemoryTelemetry()];
  const [clock, directory, limits] = [createSystemClock(), join(folder, "history"), telemetryDefaults.history];
  const link = linkToThread({ directory, limits }, clock, join(folder, "thread.mjs"));
  const history = createHistory({ link, limitBytes: limits.bytes, clock, telemetry });
  const [cpuBefore, known] = [process.cpuUsage(), [] as string[]];
  stalls.enable();
  for (let round = 0; round < rounds; round++) {
    renew(PERIOD_MS / rounds);
    known.push(idsOf(requests[randomInt(requests.length)] ?? assert.fail())[0] ?? "");
    for (const [index, { spans, bytes }] of requests.entries()) {
      history.spans.keepOfVm({ ...spans, request: { bytes, items: spans.request.items } });
      if (index % 4 === 0) await history.flush();
    }
  }
  await history.flush();
  stalls.disable();
  const { user, system } = process.cpuUsage(cpuBefore);

  async function list(filters: Partial<TraceQuery>): Promise<void> {
    const lastHour = { projects: ["shop"], startTimeMs: Date.now() - 3_600_000 };
    const query = { ...ANY_TRACE, ...lastHour, limit: traceSearchLimits.defaultResults, ...filters };
    const limit = limitOfNode(query);
    const found = await history.traces.search({ ...query, limit });
    assert.deepEqual([found.traces.length, found.isPartial], [limit, false]);
  }
  const reads = await timesOf(async () => {
    const { spans } = await history.traces.read(known[randomInt(known.length)] ?? "", {
      guests: undefined,
      withCopies: true,
    });
    assert.notEqual(spans.length, 0);
  });
  const slowest = await timesOf((index) => list({ route: index % 2 === 0 ? "shop" : "account", order: "slowest" }));
  const failed = await timesOf(() => list({ group: "front", onlyFailed: true }));
  assert.deepEqual(
    telemetry.series(nodeHistoryLost).filter(({ value }) => value !== 0),
    [],
  );
  const figures = {
    ...{ spans: rounds * ofRound.spans, traces: rounds * ofRound.traces, reads, slowest, failed },
    arrivedBytes: rounds * requests.reduce((sum, { bytes }) => sum + bytes.length, 0),
    diskBytes: createDiskFolder(directory).sizeBytes(),
    addedMemoryBytes: Number(/VmHWM:\s+(\d+)/.exec(readFileSync("/proc/self/status", "utf8"))?.[1]) * 1024 - before,
    cpuSeconds: (user + system) / 1e6,
    longestStallMs: stalls.max / 1e6,
  };
  await history.stop();
  return figures;
}

serveParent("ready", (word) => measure(Number(word)));
