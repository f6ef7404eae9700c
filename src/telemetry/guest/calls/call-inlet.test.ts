import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { fromBinary } from "@bufbuild/protobuf";
import { ExportMetricsServiceRequestSchema } from "#gen/otlp/opentelemetry/proto/collector/metrics/v1/metrics_service_pb.ts";
import { ExportTraceServiceRequestSchema } from "#gen/otlp/opentelemetry/proto/collector/trace/v1/trace_service_pb.ts";
import { Span_SpanKind } from "#gen/otlp/opentelemetry/proto/trace/v1/trace_pb.ts";
import { createTokenBucket } from "#base/token-bucket.ts";
import { bucketOfCall } from "#model/calls/call-counts.ts";
import type { CallSpan, CallTree, ObservedCalls } from "#model/calls/observed-calls.ts";
import { SecretMask } from "#model/secret/secret-mask.ts";
import { aGuestSpan, metricsRequest, runSteps, tracesRequest } from "#test/support/guest-requests.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import type { GuestSource } from "../../guest-port.ts";
import { createRandomIds } from "../../tracing/random-ids.ts";
import { SDK_TRIAL_MS, SDK_WAIT_MS } from "./call-inlet.ts";
import { createCallInlets } from "./call-inlets.ts";
import { MAXIMUM_CALL_SERIES_OF_VM } from "./call-series.ts";

const START_MS = 1_700_000_000_000;
const party = (name: string) => ({ kind: "vm", name, program: "", version: 0 }) as const;
const ENDS = {
  clientAddress: "10.9.0.11",
  clientPort: 40_000,
  serverAddress: "10.9.0.12",
  caller: party("web"),
  callee: party("db"),
};

function aCall(text: string, protocol: CallSpan["protocol"], startMs: number, endMs: number): CallSpan {
  const words = { operation: text.split(" ")[0] ?? "", text, summary: text };
  const times = { startTimeMs: START_MS + startMs, endTimeMs: START_MS + endMs };
  return {
    side: protocol === "http" ? "server" : "client",
    protocol,
    port: 80,
    outcome: "answered",
    ...words,
    ...ENDS,
    ...times,
  };
}

const TREE: CallTree = {
  root: { ...aCall("GET /cart", "http", -1_500, 0), status: "200" },
  children: [aCall("GET", "redis", -1_490, -1_489), aCall("SELECT carts", "postgresql", -1_400, -100)],
  omitted: 0,
};

function counted(text: string, ...durationsMs: readonly number[]): ObservedCalls {
  const durations = Array.from(
    { length: 81 },
    (_, index) => durationsMs.filter((each) => bucketOfCall(each) === index).length,
  );
  const sums = { durationSumMs: durationsMs.reduce((sum, each) => sum + each), longestMs: Math.max(...durationsMs) };
  return { ...aCall(text, "postgresql", 0, 0), calls: durationsMs.length, failures: 0, durations, ...sums };
}

function open(source: Partial<GuestSource> = {}) {
  const clock = createManualClock(START_MS);
  const sent = { traces: [] as Uint8Array[], metrics: [] as Uint8Array[], logs: [] as Uint8Array[] };
  const kept: unknown[] = [];
  const inlets = createCallInlets({
    ...{ scope: { name: "blixard" }, ids: createRandomIds(), clock, tasks: strictTasks() },
    routes: { isReady: () => true, forward: (_vm, signal, { bytes }) => void sent[signal].push(bytes) },
    keeper: { keepOfVm: (spans) => void kept.push(spans) },
  });
  inlets.onEdgeSpans(() => undefined);
  const past = {
    bootId: () => "boot",
    causes: () => [],
    interruptions: () => [],
    interruptionLagMs: () => 0,
    async keepRecords() {},
  };
  const machine = inlets.open(
    { vmId: "web", vmName: "web", project: "shop", ...past, ...source },
    {
      resource: () => ({ attributes: { "service.name": "web" } }),
      rate: createTokenBucket(1e9, 1e9, () => 0),
      admitSeries: () => true,
    },
  );
  const inlet = inlets.inletOf("web") ?? assert.fail();
  return {
    ...{ clock, inlets, inlet, machine, sent, kept },
    /** The guest's SDK sends these a few seconds after the request. Returns the node's own spans. */
    async record(tree: CallTree, ofSdk: Parameters<typeof tracesRequest>[0] = []) {
      const recording = inlet.record(tree);
      await clock.advance(SDK_WAIT_MS - 2_000);
      if (ofSdk.length > 0) runSteps(machine.noteReported("traces", tracesRequest(ofSdk)));
      await clock.advance(2_000);
      const contexts = await recording;
      const groups = sent.traces
        .splice(0)
        .flatMap((bytes) => fromBinary(ExportTraceServiceRequestSchema, bytes).resourceSpans);
      return { contexts, spans: groups.flatMap(({ scopeSpans }) => scopeSpans).flatMap(({ spans }) => spans) };
    },
    async nextPoints() {
      await clock.advance(15_000);
      const groups = sent.metrics
        .splice(0)
        .flatMap((bytes) => fromBinary(ExportMetricsServiceRequestSchema, bytes).resourceMetrics);
      const metrics = groups.flatMap(({ scopeMetrics }) => scopeMetrics).flatMap((scope) => scope.metrics);
      return metrics.flatMap(({ data }) => (data.case === "histogram" ? data.value.dataPoints : []));
    },
  };
}

describe("a request that an SDK reports too", () => {
  const OFFSET_MS = 60_000;
  const ids = { traceId: "a".repeat(32), spanId: "b".repeat(16) };
  const attributes = { "http.request.method": "GET", "http.response.status_code": "200" };
  const server = aGuestSpan({ ...ids, startTimeMs: START_MS + OFFSET_MS - 1_495, durationMs: 1_490, attributes });
  const ofQuery = { ...ids, spanId: "c".repeat(16), startTimeMs: START_MS + OFFSET_MS - 1_402, durationMs: 1_305 };
  const query = {
    ...aGuestSpan({ ...ofQuery, attributes: { "db.system": "postgresql" } }),
    kind: Span_SpanKind.CLIENT,
  };

  test("appears once, and gets the calls that the SDK does not cover", async () => {
    const { contexts, spans } = await open({ clockOffsetMs: () => OFFSET_MS }).record(TREE, [server, query]);
    const places = spans.map(({ name, traceId, parentSpanId }) => [name, traceId.toHex(), parentSpanId.toHex()]);
    assert.deepEqual(places, [["GET", ids.traceId, ids.spanId]]);
    assert.deepEqual([contexts?.[0]?.spanId, contexts?.[2]?.spanId], [ids.spanId, ofQuery.spanId]);
  });

  test("does not hide another request, which the SDK has not sampled", async () => {
    const other = aGuestSpan({ ...ids, startTimeMs: START_MS - 700, durationMs: 20, attributes });
    const { spans } = await open().record(TREE, [other]);
    assert.deepEqual(
      spans.map(({ name }) => name),
      ["GET /cart", "GET", "SELECT carts"],
    );
  });

  test("is not waited for in a guest that has turned out to have no SDK", async () => {
    const { inlet, record, clock } = open();
    await record(TREE);
    await clock.advance(SDK_TRIAL_MS);
    assert.equal((await inlet.record({ ...TREE, root: { ...TREE.root, endTimeMs: clock.now() } }))?.length, 3);
  });

  test("appears once if it is the first sampled one, after the SDK has been silent about a failed one", async () => {
    const { record, clock } = open();
    await record({ ...TREE, parent: { traceId: "d".repeat(32), spanId: "d".repeat(16), sampled: true } });
    await clock.advance(10 * SDK_TRIAL_MS);
    const root = { ...TREE.root, startTimeMs: clock.now() - 20, endTimeMs: clock.now() };
    const tree = { parent: { ...ids, sampled: true }, isSampled: true, root, children: [], omitted: 0 };
    const ofSdk = aGuestSpan({ traceId: ids.traceId, startTimeMs: root.startTimeMs, durationMs: 20 });
    assert.deepEqual((await record(tree, [ofSdk])).spans, []);
  });

  test("is not counted in a metric that the guest sends itself", async () => {
    const { inlet, machine, nextPoints } = open();
    inlet.count([counted("SELECT carts", 3)]);
    assert.equal((await nextPoints())[0]?.count, 1n);
    runSteps(machine.noteReported("metrics", metricsRequest("db.client.operation.duration", [{}])));
    assert.equal(inlet.count([counted("SELECT carts", 3)]).length, 1);
    assert.deepEqual([(await nextPoints()).map(({ flags }) => flags), await nextPoints()], [[1], []]);
  });
});

test("histograms have the buckets of the conventions, and their totals", async () => {
  const { inlet, nextPoints } = open();
  inlet.count([counted("SELECT carts", 1, 1.01, 10, 20_000)]);
  inlet.count([counted("SELECT carts", 0.2)]);
  const [{ explicitBounds, bucketCounts, count } = assert.fail()] = await nextPoints();
  assert.deepEqual(explicitBounds, [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10]);
  assert.deepEqual([bucketCounts.map(Number), count], [[2, 1, 1, 0, 0, 0, 0, 0, 0, 1], 5n]);
});

test("statements beyond the limit of series share one, and all series end a while after their machine", async () => {
  const { inlet, inlets, machine, nextPoints, clock, sent } = open();
  inlet.count(Array.from({ length: 1_000 }, (_, number) => counted(`SELECT table${number}`, 1)));
  const points = await nextPoints();
  assert.deepEqual(
    [points.length, points.reduce((sum, { count }) => sum + count, 0n)],
    [MAXIMUM_CALL_SERIES_OF_VM + 1, 1_000n],
  );
  machine.close();
  await clock.advance(50_000);
  sent.metrics.length = 0;
  const last = (await nextPoints()).slice(-points.length);
  assert.deepEqual(
    [new Set(last.map(({ flags }) => flags)), inlets.inletOf("web"), clock.pending],
    [new Set([1]), undefined, 0],
  );
});

test("a VM's secret is hidden also where it has the place of a name", async () => {
  const { inlet, record, nextPoints } = open({
    secretMask: new SecretMask({ key: Buffer.from("correcthorsebattery") }),
  });
  const text = "SELECT correcthorsebattery";
  const observed = inlet.count([{ ...counted(text, 1), target: "correcthorsebattery" }]);
  const { spans } = await record({
    ...TREE,
    children: [{ ...aCall(text, "postgresql", -9, -1), database: "correcthorsebattery" }],
  });
  const all = JSON.stringify([observed, spans, await nextPoints()], (_, value: unknown) =>
    typeof value === "bigint" ? 0 : value,
  );
  assert.match(all, /SELECT \*{19}/);
  assert.doesNotMatch(all, /correcthorse/);
});

test("the calls of a VM whose telemetry is off stay in the cluster", async () => {
  const { inlet, record, nextPoints, kept } = open({ isOff: true });
  inlet.count([counted("SELECT carts", 1)]);
  assert.deepEqual([(await record(TREE)).spans, await nextPoints(), kept.length], [[], [], 1]);
});
