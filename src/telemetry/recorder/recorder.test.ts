import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import { buildSpan } from "#test/support/spans.ts";
import { ingestLimits } from "./ingest.ts";
import { createRecorder, type RecorderOptions } from "./recorder.ts";

const failed = { status: { code: "error", message: "broken" } } as const;

function start(overrides: Partial<RecorderOptions> = {}) {
  const kept: RecordedSpan[] = [];
  const exported: RecordedSpan[] = [];
  const recorder = createRecorder({
    resource: { attributes: { "service.name": "blixard" } },
    samplingRatio: 0,
    slowThresholdsMs: { "vm.start": 100 },
    exportSpan: (span) => exported.push(span),
    keepSpan: (span) => kept.push(span),
    now: Date.now,
    ...overrides,
  });
  /** Lets the trace fail, and returns the number of its earlier spans that are exported then. */
  function promote(traceId: string): number {
    recorder.record(buildSpan({ traceId, ...failed }), false);
    return exported.filter((span) => span.traceId === traceId).length - 1;
  }
  return { recorder, exported, kept, promote };
}

const newTraceId = (): string => randomBytes(16).toString("hex");

test("a trace that is not exported still goes to the history", () => {
  const { recorder, exported, kept } = start();
  const traceId = newTraceId();
  const child = buildSpan({ traceId, name: "child", startUnixNano: 2_000n });
  const root = buildSpan({ traceId, name: "root", startUnixNano: 1_000n });
  recorder.record(child, false);
  recorder.record(root, false);
  assert.deepEqual(kept, [child, root]);
  assert.deepEqual(exported, []);
});

test("a sampled span is exported when it ends", () => {
  const { recorder, exported } = start();
  const span = buildSpan();
  recorder.record(span, true);
  assert.deepEqual(exported, [span]);
});

test("an error exports its whole trace, including earlier and later spans, each once", () => {
  const { recorder, exported } = start();
  const traceId = newTraceId();
  const before = buildSpan({ traceId, name: "before" });
  const error = buildSpan({ traceId, name: "error", ...failed });
  const after = buildSpan({ traceId, name: "after", ...failed });
  recorder.record(before, false);
  assert.equal(recorder.isPromoted(traceId), false);
  recorder.record(error, false);
  assert.equal(recorder.isPromoted(traceId), true);
  recorder.record(after, false);
  recorder.record(buildSpan({ name: "another trace" }), false);
  assert.deepEqual(exported, [before, error, after]);
});

test("an operation above its threshold exports its trace; a faster one does not", () => {
  const { recorder, exported } = start();
  const lasting = (name: string, durationMs: bigint): RecordedSpan =>
    buildSpan({ name, startUnixNano: 1n, endUnixNano: 1n + durationMs * 1_000_000n });
  recorder.record(lasting("vm.start", 99n), false);
  recorder.record(lasting("vm.stop", 5_000n), false);
  assert.deepEqual(exported, []);
  recorder.record(lasting("vm.start", 101n), false);
  assert.equal(exported.length, 1);
});

test("the buffer stays within its limit by dropping whole traces, the least recently changed first", () => {
  const { recorder, promote } = start({ limits: { maximumSpans: 40 } });
  const traceIds = Array.from({ length: 10 }, newTraceId);
  for (const traceId of traceIds)
    for (let index = 0; index < 5; index++) recorder.record(buildSpan({ traceId }), false);
  assert.deepEqual(
    { ...recorder.usage(), bytes: 0 },
    { spans: 40, bytes: 0, traces: 8, maximumSpans: 40, droppedSpans: 10 },
  );
  assert.deepEqual(
    [9, 3, 1].map((index) => promote(traceIds[index] ?? "")),
    [5, 5, 0],
  );
});

test("the buffer also has a limit in bytes", () => {
  const { recorder } = start({ limits: { maximumBytes: 100_000 } });
  for (let index = 0; index < 100; index++)
    recorder.record(buildSpan({ attributes: { text: "x".repeat(5_000) } }), false);
  assert.ok(recorder.usage().bytes <= 100_000);
  assert.ok(recorder.usage().spans > 0);
});

test("a thousand polling calls do not displace the trace of a create", () => {
  const { recorder, promote } = start({ limits: { maximumSpans: 100 } });
  const create = newTraceId();
  for (let index = 0; index < 20; index++) recorder.record(buildSpan({ traceId: create }), false);
  for (let index = 0; index < 1_000; index++) recorder.record(buildSpan(), false);
  assert.equal(promote(create), 20);
  assert.ok(recorder.usage().spans <= 100);
});

test("an endless trace cannot fill the whole buffer, but all of it goes to the history", () => {
  const { recorder, kept, promote } = start({ limits: { maximumSpansPerTrace: 10 } });
  const traceId = newTraceId();
  for (let index = 0; index < 15; index++) recorder.record(buildSpan({ traceId }), false);
  assert.deepEqual([kept.length, recorder.usage().droppedSpans, promote(traceId)], [15, 5, 10]);
});

test("the CLI's spans are added to the trace with the CLI's own name, and exported with it", () => {
  const { recorder, exported } = start();
  const traceId = newTraceId();
  recorder.record(buildSpan({ traceId }), true);
  const resource = { attributes: { "service.name": "blixard", "process.pid": 7 } };
  const fromCli = buildSpan({ traceId, resource });
  const result = recorder.ingest([fromCli, fromCli], { serviceName: "blixard-cli" });
  assert.deepEqual(result, { accepted: 2, rejected: 0 });
  assert.equal(exported.length, 2, "a span sent twice is exported once");
  assert.deepEqual(exported[1]?.resource.attributes, { "process.pid": 7, "service.name": "blixard-cli" });
});

test("the CLI's spans get the cluster and environment of the node that receives them, whatever they contain", () => {
  const place = { "service.namespace": "edge", "deployment.environment.name": "staging" };
  const { recorder, kept } = start({
    resource: { attributes: { ...place, "service.name": "blixard", "host.name": "h" } },
  });
  const fromCli = buildSpan({
    resource: { attributes: { "service.name": "x", "deployment.environment.name": "production" } },
  });
  recorder.ingest([fromCli], { serviceName: "blixard-cli" });
  assert.deepEqual(kept[0]?.resource.attributes, { ...place, "service.name": "blixard-cli" });
});

test("received spans cannot force the export of a trace", () => {
  const { recorder, exported, kept } = start();
  const span = buildSpan(failed);
  recorder.ingest([span], { serviceName: "blixard-cli" });
  assert.equal(kept.length, 1);
  assert.deepEqual(exported, []);
});

test("invalid received spans are dropped, and large ones are truncated", () => {
  const { recorder, kept: all } = start();
  const now = BigInt(Date.now()) * 1_000_000n;
  const broken = [
    buildSpan({ traceId: "0".repeat(32) }),
    buildSpan({ traceId: "XYZ" }),
    buildSpan({ spanId: "0".repeat(16) }),
    buildSpan({ parentSpanId: "1" }),
    buildSpan({ name: "" }),
    buildSpan({ startUnixNano: now, endUnixNano: now - 1n }),
    buildSpan({ startUnixNano: 0n, endUnixNano: 1n }),
    buildSpan({ startUnixNano: now, endUnixNano: now * 2n }),
  ];
  assert.deepEqual(recorder.ingest(broken, { serviceName: "x" }), { accepted: 0, rejected: broken.length });

  const huge = buildSpan({
    name: "n".repeat(10_000),
    attributes: Object.fromEntries(Array.from({ length: 1_000 }, (_, index) => [`key.${index}`, "v".repeat(100_000)])),
    links: Array.from({ length: 100 }, () => ({ traceId: newTraceId(), spanId: "b".repeat(16), attributes: {} })),
  });
  recorder.ingest([huge], { serviceName: "x" });
  const [kept] = all;
  assert.equal(kept?.name.length, ingestLimits.nameLength);
  assert.equal(Object.keys(kept.attributes).length, ingestLimits.attributes);
  assert.equal(String(kept.attributes["key.0"]).length, ingestLimits.valueLength);
  assert.equal(kept.links.length, ingestLimits.links);

  const many = Array.from({ length: 1_000 }, () => buildSpan());
  assert.deepEqual(recorder.ingest(many, { serviceName: "x" }), { accepted: 256, rejected: 744 });
});
