/** Series of a guest that differ are still apart behind the shipped Collector, in the real Prometheus. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { jsonToProtobuf } from "#telemetry/guest/json-request.ts";
import { stampRequest } from "#telemetry/guest/stamp-request.ts";
import { metricsRequest, runSteps } from "#test/support/guest-requests.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { Stack } from "./support/stack.ts";

test("Prometheus has one series for each job, process, library and odd byte of a guest", async () => {
  await using stack = await Stack.start({ services: ["prometheus"], prometheus: "prometheus3" });
  const labelled = (attributes: Record<string, string>) => metricsRequest("sent", [{ attributes }]);
  const changeLastShop = (request: Buffer, text: string): Buffer => {
    request.write(text, request.lastIndexOf("shop"), "latin1");
    return request;
  };
  const requests = ["à", "é"].flatMap((value, index) => [
    ...["job", "exported_job", "instance", "__name__", "otel_scope_name", ""].map((key) => labelled({ [key]: value })),
    labelled({ job: value, exported_job: "same" }),
    metricsRequest("sent", [{}], { "process.pid": `${index}` }),
    changeLastShop(labelled({}), `lib${index}`),
    changeLastShop(labelled({ place: "shop" }), `caf${value}`),
  ]);
  // Prometheus would refuse the whole request for this point.
  const dataPoints = [{ timeUnixNano: `${Date.now()}000000`, count: 1, positive: { bucketCounts: [5] } }];
  const metrics = [{ name: "odd", exponentialHistogram: { aggregationTemporality: 2, dataPoints } }];
  const json = JSON.stringify({ resourceMetrics: [{ scopeMetrics: [{ metrics }] }] });
  const odd = runSteps(jsonToProtobuf("metrics", Buffer.from(json))).result;
  const identity = { attributes: { "blixard.vm.id": "vm" }, instance: "vm/boot", serviceName: () => "shop" };
  const stamp = { ...identity, nowMs: Date.now(), causes: [], admitSeries: () => true };
  const body = runSteps(stampRequest("metrics", Buffer.concat([...requests, odd]), stamp)).result.bytes;
  const headers = { "content-type": "application/x-protobuf" };
  assert.ok((await fetch("http://otel-collector:4318/v1/metrics", { method: "POST", headers, body })).ok);
  const series = await waitFor("the series", async () => {
    const found = await stack.prometheus.query('sent_total{job="shop"}');
    return found.length > 0 && found;
  });
  assert.equal(series.length, requests.length, JSON.stringify(series));
});

test("Prometheus has the totals of a sum and a histogram that a guest sends as deltas", async () => {
  await using stack = await Stack.start({ services: ["prometheus"], prometheus: "prometheus3" });
  const firstMs = Date.now() - 10_000;
  const resource = { attributes: [{ key: "service.name", value: { stringValue: "shop" } }] };
  const totals = async () => {
    const series = await Promise.all(["sold_total", "price_count"].map((name) => stack.prometheus.query(name)));
    return series.flat().map(({ value }) => value);
  };
  for (const [index, total] of [3, 6].entries()) {
    const [startTimeUnixNano, timeUnixNano] = [index, index + 1].map((second) => `${firstMs + second * 1000}000000`);
    const delta = (point: object) => ({
      aggregationTemporality: 1,
      dataPoints: [{ startTimeUnixNano, timeUnixNano, ...point }],
    });
    const metrics = [
      { name: "sold", sum: { ...delta({ asInt: 3 }), isMonotonic: true } },
      { name: "price", histogram: delta({ count: 3, sum: 9, bucketCounts: [1, 2], explicitBounds: [2] }) },
    ];
    const body = JSON.stringify({ resourceMetrics: [{ resource, scopeMetrics: [{ metrics }] }] });
    const headers = { "content-type": "application/json" };
    assert.ok((await fetch("http://otel-collector:4318/v1/metrics", { method: "POST", headers, body })).ok);
    await waitFor(`totals of ${total}`, async () => (await totals()).join() === `${total},${total}`);
  }
});
