/** Faults on the way to a backend: a proxy, a dead connection, a backend that drops the sender's identity. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { DestinationStatus } from "#telemetry/otlp/destination-status.ts";
import { answer, diagnose, everySignalTo, receiverFor, startHttp } from "#test/support/doctor-scene.ts";
import { startTestProxy } from "#test/support/test-proxy.ts";

test("a destination behind a proxy is reached through it, and errors of the proxy are reported as such", async (context) => {
  const proxy = await startTestProxy();
  context.after(() => proxy[Symbol.asyncDispose]());
  const receiver = await receiverFor(context);
  for (const endpoint of [receiver.httpEndpoint, receiver.grpcEndpoint]) {
    const otlp = {
      endpoint: endpoint.replace("127.0.0.1", "collector.test"),
      protocol: endpoint === receiver.grpcEndpoint ? "grpc" : "http/protobuf",
      environment: { HTTPS_PROXY: proxy.url },
    } as const;
    proxy.refuse(undefined);
    const well = await diagnose({ destinations: everySignalTo(otlp) });
    assert.deepEqual(well.findings, [], well.text);
    assert.match(well.text, /collector\.test is reached through the proxy http:\/\/127\.0\.0\.1:\d+ \(HTTPS_PROXY\)/);
    proxy.refuse(403);
    const refused = await diagnose({ destinations: everySignalTo(otlp) });
    assert.deepEqual(refused.findings, ["proxy_refuses"], refused.text);
    assert.match(refused.text, /HTTP 403.*NO_PROXY/s);
  }
  const gone = { endpoint: "https://collector.test:4318", environment: { https_proxy: "http://proxy.invalid:3128" } };
  assert.deepEqual((await diagnose({ destinations: { traces: [gone] } })).findings, ["proxy_unreachable"]);
});

test("a dead connection of the node is found, although a new one works", async (context) => {
  const receiver = await receiverFor(context);
  const status: DestinationStatus = {
    destination: "grpc http://c:4317",
    signal: "traces",
    index: 0,
    state: "ok",
    queue: { items: 0, capacity: 10 },
    exportedItems: 1,
    failedItems: 0,
    droppedItems: 0,
  };
  const { findings, text } = await diagnose({
    destinations: { traces: [{ endpoint: receiver.grpcEndpoint }] },
    timing: { inquiryMs: 500 },
    node: {
      pageUrl: () => undefined,
      discoveryUrl: () => undefined,
      status: () => [status],
      tryOut: (_status, _request, abort) =>
        new Promise((resolve) => {
          const given = { kind: "retry", errorType: "CANCELLED", reason: "given up", cause: "cancelled" } as const;
          abort.addEventListener("abort", () => resolve(given), { once: true });
        }),
      cardinality: () => undefined,
    },
  });
  assert.deepEqual(findings, ["delivery_failing"], text);
  assert.match(text, /the node's own connection does not work: no response in time/);
});

test("the doctor reports metrics that arrive without job and instance, as in VictoriaMetrics", async (context) => {
  const receiver = await receiverFor(context);
  const metric = { __name__: "blixard.telemetry.canary", "service.name": "blixard" };
  const body = JSON.stringify({
    status: "success",
    data: { resultType: "vector", result: [{ metric, value: [1, "1"] }] },
  });
  const { findings, text } = await diagnose({
    destinations: { metrics: [{ endpoint: receiver.grpcEndpoint }] },
    backends: { prometheusUrl: await startHttp(context, answer(200, body, { "content-type": "application/json" })) },
  });
  assert.deepEqual(findings, ["identity_missing"], text);
  assert.match(text, /without the labels job and instance.*scrape this node.*otlp_enabled = false/s);
});
