// All of telemetry, as the daemon gets it, against a receiver.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { nodeReady } from "#gen/telemetry/events.ts";
import { vmRestarts, vmUptime } from "#gen/telemetry/metrics.ts";
import { vmPlace, vmStart } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { startOtlpReceiver, type OtlpReceiver } from "#test/support/otlp-receiver.ts";
import { buildSpan } from "#test/support/spans.ts";
import { keepInMemory, readSpans } from "#test/support/memory-history.ts";
import { createTelemetry } from "./create-telemetry.ts";
import type { OtlpOptions, TelemetryOptions } from "./telemetry-options.ts";

interface Overrides {
  readonly tracing?: Partial<TelemetryOptions["tracing"]>;
  readonly metrics?: Partial<TelemetryOptions["metrics"]>;
  readonly logging?: Partial<TelemetryOptions["logging"]>;
}

function start(t: TestContext, overrides: Overrides = {}) {
  const lines: string[] = [];
  const telemetry = createTelemetry({
    resource: {
      serviceName: "blixard",
      serviceVersion: "0.1.0",
      clusterName: "test",
      clusterId: "cluster-1",
      nodeId: "node-1",
    },
    tracing: { enabled: true, samplingRatio: 1, destinations: [], ...overrides.tracing },
    metrics: { enabled: true, runtimeMetrics: false, destinations: [], ...overrides.metrics },
    logging: { level: "info", format: "json", colour: false, destinations: [], ...overrides.logging },
    writeLog: (line) => lines.push(line),
  });
  t.after(() => telemetry.shutdown(1_000));
  return { telemetry, lines, history: keepInMemory(telemetry) };
}

async function startReceiver(t: TestContext): Promise<OtlpReceiver> {
  const receiver = await startOtlpReceiver();
  t.after(() => receiver[Symbol.asyncDispose]());
  return receiver;
}

const place = { attributes: { "blixard.vm.id": "vm-1" } } as const;

for (const transport of ["grpc", "http"] as const) {
  test(`${transport}: spans, metrics and logs of a node arrive within seconds, with the same resource and linked to each other`, async (t) => {
    const receiver = await startReceiver(t);
    const otlp: OtlpOptions =
      transport === "grpc"
        ? { endpoint: receiver.grpcEndpoint }
        : { endpoint: receiver.httpEndpoint, protocol: "http/protobuf" };
    const { telemetry } = start(t, {
      tracing: { destinations: [otlp] },
      metrics: { destinations: [otlp] },
      logging: { destinations: [otlp] },
    });
    telemetry.metrics.bind(vmRestarts, { "blixard.vm.exit_cause": "crash" }).add(2);
    await telemetry.tracing.span(vmStart, place, async () => {
      await telemetry.tracing.span(vmPlace, place, async () => {
        telemetry.logger.event(nodeReady, "the node serves", { "blixard.node.id": "node-1" });
        telemetry.logger.error("odd", {}, new BlixardError("INTERNAL", "broken", { hint: "Look." }));
      });
    });
    await receiver.waitFor(({ spans, points, logs }) => spans.length >= 2 && points.length > 0 && logs.length >= 2);
    const [child, root] = receiver.spans;
    assert.equal(child?.parentSpanId, root?.spanId);
    assert.equal(child?.traceId, root?.traceId);
    const restarts = receiver.points.find((point) => point.name === vmRestarts.name);
    assert.equal(restarts?.value, 2);
    const [event, error] = receiver.logs;
    assert.equal(event?.eventName, "blixard.node.ready");
    assert.equal(event.traceId, root?.traceId);
    assert.equal(error?.severityText, "ERROR");
    assert.equal(error.attributes["exception.message"], "broken");
    assert.equal(error.attributes["blixard.error.hint"], "Look.");
    const instances = [child?.resource, restarts.resource, event.resource].map(
      (resource) => resource?.["service.instance.id"],
    );
    assert.equal(new Set(instances).size, 1);
    assert.match(String(instances[0]), /^[0-9a-f-]{36}$/);
  });
}

test("with ratio 0, nothing is exported, but the whole trace can be read on the node", async (t) => {
  const receiver = await startReceiver(t);
  const { telemetry, history } = start(t, {
    tracing: { samplingRatio: 0, destinations: [{ endpoint: receiver.grpcEndpoint }] },
  });
  const traceId = await telemetry.tracing.span(vmStart, place, async (span) => {
    await telemetry.tracing.span(vmPlace, place, async () => undefined);
    return span.context.traceId;
  });
  assert.deepEqual(
    (await readSpans(history, traceId)).map((span) => span.name),
    ["vm.start", "vm.place"],
  );
  await telemetry.shutdown(5_000);
  assert.equal(receiver.spans.length, 0);
});

test("with ratio 0, a failure exports its whole trace, and later spans are marked as sampled", async (t) => {
  const receiver = await startReceiver(t);
  const { telemetry } = start(t, {
    tracing: { samplingRatio: 0, destinations: [{ endpoint: receiver.grpcEndpoint }] },
  });
  await telemetry.tracing.span(vmStart, place, async (root) => {
    assert.equal(root.context.sampled, false);
    await telemetry.tracing.span(vmPlace, { ...place, name: "fine" }, async () => undefined);
    await assert.rejects(
      telemetry.tracing.span(vmPlace, { ...place, name: "broken" }, async () => {
        throw new BlixardError("INTERNAL", "no");
      }),
    );
    await telemetry.tracing.span(vmPlace, { ...place, name: "later" }, async (span) => {
      assert.equal(span.context.sampled, true);
    });
  });
  await receiver.waitFor(({ spans }) => spans.length === 4);
  assert.deepEqual(
    receiver.spans.map((span) => span.name),
    ["fine", "broken", "later", "vm.start"],
  );
});

test("the CLI's spans are exported with the CLI's own resource, in the node's trace", async (t) => {
  const receiver = await startReceiver(t);
  const { telemetry, history } = start(t, { tracing: { destinations: [{ endpoint: receiver.grpcEndpoint }] } });
  const cli = buildSpan({
    name: "blixard vm create",
    resource: { attributes: { "service.name": "x", "process.pid": 42 } },
  });
  const parent = { traceId: cli.traceId, spanId: cli.spanId, sampled: true };
  await telemetry.tracing.run(parent, () => telemetry.tracing.span(vmPlace, place, async () => undefined));
  telemetry.recorder.ingest([cli], { serviceName: "blixard-cli" });
  await receiver.waitFor(({ spans }) => spans.length === 2);
  const names = Object.fromEntries(receiver.spans.map((span) => [span.name, span.resource["service.name"]]));
  assert.deepEqual(names, { "vm.place": "blixard", "blixard vm create": "blixard-cli" });
  assert.equal((await readSpans(history, cli.traceId)).length, 2);
});

test("the last signals are sent before the node ends, and the end is not delayed if no receiver responds", async (t) => {
  const receiver = await startReceiver(t);
  const otlp = { endpoint: receiver.grpcEndpoint };
  const { telemetry } = start(t, { tracing: { destinations: [otlp] }, metrics: { destinations: [otlp] } });
  telemetry.metrics.bind(vmRestarts, { "blixard.vm.exit_cause": "crash" }).add(1);
  telemetry.tracing.startSpan(vmPlace, place).end();
  await telemetry.shutdown(5_000);
  assert.equal(receiver.spans.length, 1);
  assert.ok(receiver.points.some((point) => point.name === vmRestarts.name));
  assert.deepEqual(receiver.problems, []);

  receiver.misbehave({ kind: "hang" });
  const second = start(t, {
    tracing: { destinations: [otlp] },
    metrics: { destinations: [otlp] },
    logging: { destinations: [otlp] },
  }).telemetry;
  second.tracing.startSpan(vmPlace, place).end();
  second.logger.info("last words");
  const startedMs = performance.now();
  await second.shutdown(300);
  assert.ok(performance.now() - startedMs < 5_000, "the deadline, not the calls' own timeout of ten seconds");
});

test("problems with a collector are logged to stderr only", async (t) => {
  const receiver = await startReceiver(t);
  receiver.misbehave({ kind: "refuse", grpcCode: 7 }, { signal: "traces" });
  const otlp = { endpoint: receiver.grpcEndpoint, headers: { authorization: new Secret("Bearer hunter2") } };
  const { telemetry, lines } = start(t, { tracing: { destinations: [otlp] }, logging: { destinations: [otlp] } });
  telemetry.tracing.startSpan(vmPlace, place).end();
  telemetry.logger.info("unrelated");
  await receiver.waitFor(({ logs, requests }) => logs.length > 0 && requests.some(({ signal }) => signal === "traces"));
  await telemetry.shutdown(5_000);
  assert.equal(lines.filter((line) => line.includes("cannot export traces")).length, 1);
  assert.deepEqual(
    receiver.logs.map((log) => log.body),
    ["unrelated"],
  );
  assert.doesNotMatch(lines.join(""), /hunter2/);
});

test("failed collections of metrics are logged to every destination of logs", async (t) => {
  const receiver = await startReceiver(t);
  const { telemetry, lines } = start(t, { logging: { destinations: [{ endpoint: receiver.grpcEndpoint }] } });
  const group = telemetry.metrics.observeGroup({
    name: "broken",
    metrics: [vmUptime],
    intervalMs: 1_000,
    timeoutMs: 1_000,
    collect: () => Promise.reject(new Error("no answer")),
  });
  t.after(() => group[Symbol.dispose]());
  await receiver.waitFor(({ logs }) => logs.length > 0);
  assert.equal(receiver.logs[0]?.body, "a group of metrics could not be collected");
  assert.ok(lines.some((line) => line.includes("a group of metrics could not be collected")));
});

test("values of the wrong type and strange errors disturb neither the caller nor other signals, and arrive as text", async (t) => {
  const receiver = await startReceiver(t);
  const otlp = { endpoint: receiver.grpcEndpoint };
  const { telemetry } = start(t, {
    tracing: { destinations: [otlp] },
    metrics: { destinations: [otlp] },
    logging: { destinations: [otlp] },
  });
  const circular: Record<string, unknown> = {};
  circular["self"] = circular;
  const odd = (value: unknown): never => value as never;
  for (const value of [{ a: 1 }, null, circular, 5n]) {
    telemetry.metrics.bind(vmRestarts, { "blixard.vm.exit_cause": odd(value) }).add(1);
    const attributes = { "blixard.vm.id": odd(value) };
    const work = telemetry.tracing.span(vmPlace, { attributes, startTimeMs: Number.NaN }, async () => "done");
    assert.equal(await work, "done");
    telemetry.logger.warn("odd", attributes, odd(value));
    const failure = telemetry.tracing.span(vmPlace, place, () => Promise.reject(odd(value)));
    assert.equal(await failure.catch((error: unknown) => error), value, "the caller's own error");
  }
  telemetry.metrics.bind(vmRestarts, { "blixard.vm.exit_cause": "crash" }).add(1);
  await telemetry.shutdown(5_000);
  assert.deepEqual(receiver.problems, []);
  const causes = receiver.points
    .filter((point) => point.name === vmRestarts.name)
    .map(({ attributes }) => attributes["blixard.vm.exit_cause"]);
  assert.deepEqual(new Set(causes), new Set([`{"a":1}`, undefined, "[unprintable]", "crash"]));
  assert.equal(receiver.spans.length, 8);
  assert.equal(receiver.logs.filter(({ body }) => body === "odd").length, 4);
});

test("if telemetry is disabled, recording signals costs nothing and does not fail", async (t) => {
  const { telemetry, lines, history } = start(t, { tracing: { enabled: false }, metrics: { enabled: false } });
  telemetry.metrics.bind(vmRestarts, { "blixard.vm.exit_cause": "crash" }).add(1);
  const traceId = await telemetry.tracing.span(vmPlace, place, async (span) => {
    telemetry.logger.info("still logged");
    return span.context.traceId;
  });
  assert.deepEqual(await readSpans(history, traceId), []);
  assert.equal(lines.length, 1);
});

test("an unusable endpoint is refused at startup, with a hint", (t) => {
  assert.throws(() => start(t, { tracing: { destinations: [{ endpoint: "ftp://localhost" }] } }), {
    code: "CONFIG_INVALID",
  });
});

test("the log level changes while the node runs", (t) => {
  const { telemetry, lines } = start(t);
  telemetry.logger.debug("one");
  telemetry.setLogLevel("debug");
  telemetry.logger.debug("two");
  assert.equal(lines.length, 1);
});
