/** The calls of guests without an SDK reach the real Jaeger and Prometheus, with the configuration of the guide. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { test } from "node:test";
import { pageBlocks } from "#test/docs/opentelemetry-page.ts";
import { hasData, queriesOf, readDashboards } from "#test/support/grafana-dashboards.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { Stack } from "./support/stack.ts";

/** Both VMs serve this with BusyBox. The page `pay` asks the other VM, and then fails. */
const SERVE = `mkdir -p /tmp/site/cgi-bin && cd /tmp/site && echo 3 >stock
printf '#!/bin/sh\\nwget -qO /dev/null http://api:8000/stock\\nprintf "Status: 500 Failed\\\\r\\\\n\\\\r\\\\n"\\n' >cgi-bin/pay
chmod +x cgi-bin/pay && httpd -p 8000 -h /tmp/site </dev/null >/dev/null 2>&1`;

async function statusOf(path: string): Promise<number | undefined> {
  const [response] = (await once(get({ host: "blixard-2", path, headers: { host: "shop.test" } }), "response")) as [
    IncomingMessage,
  ];
  return response.resume().statusCode;
}

test("a failed request that was not sampled is one trace in Jaeger across two nodes, and Prometheus counts its calls", async () => {
  const toml = pageBlocks.quickSetup.replace("localhost", "otel-collector");
  await using stack = await Stack.start({
    services: ["jaeger", "prometheus"],
    prometheus: "prometheus3",
    nodeNames: ["blixard", "blixard-2"],
    toml,
  });
  const { cluster, jaeger, prometheus } = stack;
  const startSeconds = Date.now() / 1000;
  await cluster.run("image import demo");
  await cluster.run("network create shop");
  for (const [name, other] of [
    ["web", "blixard-2"],
    ["api", "blixard"],
  ]) {
    await cluster.run(`node cordon ${other}`);
    await cluster.run(`vm create ${name} --image demo --memory 128MiB --network shop --label app=${name} --wait`);
    await cluster.run(`node uncordon ${other}`);
    const { exitCode, stderr } = await cluster.any.cli(["vm", "exec", `${name}`, "--", "sh", "-c", SERVE]);
    assert.equal(exitCode, 0, stderr);
  }
  await cluster.run("service create site --network shop --select app=web --port 8000");
  await cluster.run("route create shop --host shop.test --service site --sampling 0%");
  await waitFor("the route", async () => (await statusOf("/stock").catch(() => undefined)) === 200);
  assert.equal(await statusOf("/cgi-bin/pay"), 500);

  const { traceId } = await waitFor(
    "the span of the deepest VM",
    async () => (await jaeger.find({ service: "api", operation: "GET /stock" }))[0],
  );
  const spans = (await jaeger.trace(traceId)) ?? [];
  const below = (parentId: string): string[] =>
    spans
      .filter(({ parentSpanId }) => parentSpanId === parentId)
      .flatMap(({ resource, name, spanId }) => [`${String(resource["service.name"])}: ${name}`, ...below(spanId)]);
  assert.deepEqual(below(""), ["blixard-edge: GET /", "web: GET /cgi-bin/pay", "web: GET /stock", "api: GET /stock"]);

  for (const series of [
    'http_server_request_duration_seconds_count{job="web",http_route="/cgi-bin/pay",error_type="500",blixard_call_caller="route/shop"}',
    'http_client_request_duration_seconds_count{job="web",url_template="/stock",blixard_call_callee="vm/api"}',
    'http_server_request_duration_seconds_count{job="api",blixard_call_caller="vm/web"}',
  ]) {
    const { value } = await waitFor(series, async () => (await prometheus.query(series))[0]);
    assert.equal(value[1], "1", series);
  }

  const values = { __rate_interval: "1m", __range: "1h", project: "default", node: "blixard|blixard-2" };
  const queries = (await readDashboards()).filter(({ uid }) => uid === "blixard-calls").flatMap(queriesOf);
  for (const title of ["Requests", "Failed requests", "Endpoints by total time", "Outgoing HTTP"]) {
    const own = queries.filter(({ panel }) => panel?.title === title);
    assert.notEqual(own.length, 0, title);
    for (const query of own) await waitFor(title, () => hasData(prometheus.url, query, { startSeconds, values }));
  }
});
