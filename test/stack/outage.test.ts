/**
 * With the shipped Collector, an outage of a backend or invalid data of one sender does not affect others. The
 * Collector accepts data only if its queue has room, and a node stores on disk what was not accepted.
 */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, before, test } from "node:test";
import { waitFor } from "#test/support/wait-for.ts";
import { Stack } from "./support/stack.ts";

const TRACES = 20;
/** More than the Collector's queue and its senders hold. */
const MAXIMUM_FILLERS = 1_000;

let stack: Stack;

before(async () => {
  stack = await Stack.start({ services: ["jaeger", "prometheus"] });
});

after(() => stack?.[Symbol.asyncDispose]());

/** Sends OTLP in JSON. Returns the status of the response. */
async function post(signal: "traces" | "metrics", message: unknown): Promise<number> {
  const response = await fetch(`http://otel-collector:4318/v1/${signal}`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(message),
  });
  await response.body?.cancel();
  return response.status;
}

const resourceOf = (name: string) => ({ attributes: [{ key: "service.name", value: { stringValue: name } }] });

test("no trace of a node is lost while Jaeger is down until the Collector's queue is full", async () => {
  const { cluster, network, jaeger } = stack;
  await network.plug("jaeger", "out");
  const nowNano = `${Date.now()}000000`;
  let fillers = 0;
  for (let status = 200; status === 200; fillers++) {
    assert.ok(fillers < MAXIMUM_FILLERS, "the Collector takes more than it can hold");
    const ids = { traceId: randomBytes(16).toString("hex"), spanId: randomBytes(8).toString("hex") };
    const span = { ...ids, name: "filler", kind: 1, startTimeUnixNano: nowNano, endTimeUnixNano: nowNano };
    const scopeSpans = [{ spans: [span] }];
    status = await post("traces", { resourceSpans: [{ resource: resourceOf("filler"), scopeSpans }] });
  }
  const traceIds = Array.from({ length: TRACES }, () => randomBytes(16).toString("hex"));
  for (const traceId of traceIds) {
    await cluster.run("vm list", { TRACEPARENT: `00-${traceId}-${randomBytes(8).toString("hex")}-01` });
  }
  await network.plug("jaeger", "in");
  for (const traceId of traceIds) {
    await waitFor(`trace ${traceId}, made while Jaeger was away`, () => jaeger.trace(traceId));
  }
});

/** One point of a gauge. */
const gauge = (name: string, value: number, timeMs: number) => ({
  name,
  gauge: { dataPoints: [{ asDouble: value, timeUnixNano: `${timeMs}000000` }] },
});

test("points that are half an hour late are stored, together with others in the same request", async () => {
  const send = (...metrics: readonly unknown[]): Promise<number> =>
    post("metrics", { resourceMetrics: [{ resource: resourceOf("slow"), scopeMetrics: [{ metrics }] }] });
  const finds = (query: string) => async (): Promise<boolean> => (await stack.prometheus.query(query)).length > 0;
  await send(gauge("late.probe", 1, Date.now()));
  await waitFor("a point of now", finds("late_probe == 1"));
  await send(gauge("late.probe", 2, Date.now() - 30 * 60_000), gauge("late.companion", 1, Date.now()));
  await waitFor("the late point", finds("last_over_time(late_probe[10m] offset 25m) == 2"));
  await waitFor("what came with it", finds("late_companion"));
});

test("a node whose clock is a day behind does not affect metrics of other nodes", async () => {
  const nodes = ["late", "n1", "n2", "n3", "n4", "n5"];
  const report = (name: string): Promise<number> => {
    const timeMs = Date.now() - (name === "late" ? 24 * 60 * 60_000 : 0);
    const metrics = [gauge("clock.probe", 1, timeMs)];
    return post("metrics", { resourceMetrics: [{ resource: resourceOf(name), scopeMetrics: [{ metrics }] }] });
  };
  const jobs = await waitFor("the metrics of all others", async () => {
    await Promise.all(nodes.map(report));
    const found = (await stack.prometheus.query("clock_probe")).map(({ metric }) => metric["job"]);
    return found.length >= nodes.length - 1 ? found : undefined;
  });
  assert.deepEqual(new Set(jobs), new Set(nodes.slice(1)));
});
