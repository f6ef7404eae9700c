// Metrics as a running node has them: with the spans they were measured in.
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { vmOperationDuration } from "#gen/telemetry/metrics.ts";
import { vmStart } from "#gen/telemetry/spans.ts";
import { keepInMemory } from "#test/support/memory-history.ts";
import { createTelemetry, type TelemetryRuntime } from "./create-telemetry.ts";
import type { TelemetryOptions } from "./telemetry-options.ts";

const place = { attributes: { "blixard.vm.id": "vm-1" } } as const;
const created = { "blixard.vm.operation": "create" } as const;

function start(
  t: TestContext,
  samplingRatio: number,
  overrides: Partial<TelemetryOptions["metrics"]> = {},
): TelemetryRuntime {
  const telemetry = createTelemetry({
    resource: {
      serviceName: "blixard",
      serviceVersion: "0.1.0",
      clusterName: "test",
      clusterId: "cluster-1",
      nodeId: "node-1",
    },
    tracing: { enabled: true, samplingRatio, destinations: [] },
    metrics: { enabled: true, runtimeMetrics: false, destinations: [], ...overrides },
    logging: { level: "error", format: "json", colour: false, destinations: [] },
    writeLog: () => {},
  });
  t.after(() => telemetry.shutdown(1_000));
  return telemetry;
}

async function pageOf(telemetry: TelemetryRuntime): Promise<string> {
  await using server = await telemetry.startMetricsServer({
    bind: { host: "127.0.0.1", port: 0 },
    readiness: () => ({ ready: true, checks: [] }),
  });
  const response = await fetch(`http://127.0.0.1:${server.address.port}/metrics`, {
    headers: { accept: "application/openmetrics-text;version=1.0.0" },
  });
  return await response.text();
}

/** Trace ids of the exemplars on the page. */
function exemplarsOn(page: string): string[] {
  return [...page.matchAll(/trace_id="([0-9a-f]{32})"/g)].map(([, traceId]) => traceId ?? "");
}

/** Measures inside a span; returns its trace. */
async function measure(telemetry: TelemetryRuntime, error?: Error): Promise<string> {
  const { metrics, tracing } = telemetry;
  let traceId = "";
  const done = tracing.span(vmStart, place, async (span) => {
    ({ traceId } = span.context);
    metrics.bind(vmOperationDuration, created).record(0.3);
    if (error !== undefined) throw error;
  });
  await done.catch(() => undefined);
  return traceId;
}

describe("a measurement refers to its trace", () => {
  test("if the trace is exported", async (t) => {
    const telemetry = start(t, 1);
    const { traces } = keepInMemory(telemetry);
    const traceId = await measure(telemetry);
    assert.deepEqual(exemplarsOn(await pageOf(telemetry)), [traceId]);
    assert.equal((await traces.read(traceId, { guests: [], withCopies: false })).exported, true);
  });

  test("with ratio 0, only if the trace is promoted, even if that happens later", async (t) => {
    const ordinary = start(t, 0);
    await measure(ordinary);
    assert.deepEqual(exemplarsOn(await pageOf(ordinary)), []);
    const failing = start(t, 0);
    const traceId = await measure(failing, new Error("broken"));
    assert.deepEqual(exemplarsOn(await pageOf(failing)), [traceId]);
  });

  test("but not if its span has ended, because later background work does not belong to it", async (t) => {
    const telemetry = start(t, 1);
    const cell = telemetry.metrics.bind(vmOperationDuration, created);
    let background: Promise<void> | undefined;
    const ended = Promise.withResolvers<void>();
    await telemetry.tracing.span(vmStart, place, async () => {
      background = ended.promise.then(() => cell.record(0.3));
    });
    ended.resolve();
    await background;
    assert.deepEqual(exemplarsOn(await pageOf(telemetry)), []);
  });

  test("unless exemplars are disabled", async (t) => {
    const telemetry = start(t, 1, { exemplars: "always_off" });
    await measure(telemetry);
    assert.deepEqual(exemplarsOn(await pageOf(telemetry)), []);
  });
});

test("the configured limits apply, and their effects are reported", (t) => {
  const telemetry = start(t, 1, { cardinalityLimit: 50, seriesLimits: { [vmOperationDuration.name]: 4 } });
  const operations = ["create", "start", "stop", "restart", "delete"] as const;
  for (const operation of operations) {
    telemetry.metrics.bind(vmOperationDuration, { "blixard.vm.operation": operation }).record(1);
  }
  const { metrics } = telemetry.cardinality();
  const durations = metrics.find(({ name }) => name === vmOperationDuration.name);
  assert.deepEqual([durations?.series, durations?.limit, durations?.overflows], [4, 4, 2]);
  assert.equal(metrics.find(({ name }) => name === "blixard.telemetry.exemplars")?.limit ?? 50, 50);
});
