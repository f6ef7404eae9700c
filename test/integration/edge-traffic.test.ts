/** What the daemon counts and traces of the requests that pass the real proxy. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { Agent, createServer } from "node:http";
import { connect as connectHttp2, constants, createServer as createHttp2Server } from "node:http2";
import { connect } from "node:net";
import { buffer } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { Client, credentials, type handleUnaryCall, Server, ServerCredentials } from "@grpc/grpc-js";
import * as metrics from "#gen/telemetry/metrics.ts";
import { succeeds } from "#base/waiting.ts";
import type { NetworkRoute } from "#model/network/network.ts";
import { readInformation, readStatistics, type StatisticsRow } from "#network/haproxy/runtime-socket.ts";
import { samplingLimit } from "#network/proxy/plan-telemetry.ts";
import { failureSpanLimit } from "#network/traffic/request-spans.ts";
import { SLOW_REQUEST_MS } from "#model/telemetry/trace-search.ts";
import { histogramLimits } from "#network/traffic/tally.ts";
import { endProcess } from "#process/kill-ladder.ts";
import type { EdgeSpan } from "#telemetry/guest-port.ts";
import type { MetricDescriptor } from "#telemetry/port.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createProxyScene, type ProxyScene } from "#test/support/proxy-scene.ts";
import { get, HTTP_PORT, openHttp2, openWebSocket, PORTS } from "#test/support/proxy-traffic.ts";
import { waitFor } from "#test/support/wait-for.ts";

const OTHER_PORT = 3004;
const STRANGER = { traceparent: `00-${"a".repeat(32)}-${"b".repeat(16)}-01`, tracestate: "a=b", baggage: "user=admin" };
const resources = new AsyncDisposableStack();
const spans: EdgeSpan[] = [];
/** A new daemon gets new telemetry. */
const signals = {
  telemetry: createMemoryTelemetry(),
  recordSpans: (_vm: unknown, batch: readonly EdgeSpan[]) => spans.push(...batch) > 0,
};
let scene: ProxyScene;

/** Adds a service with a route of its name, and the VM NAME-1. */
async function addService(name: string, route: Partial<NetworkRoute> = {}, networkId = "shop") {
  scene.setService(name, { networkId });
  scene.setRoute(name, name, route);
  const vm = await scene.addVm(`${name}-1`, name);
  await scene.apply();
  assert.equal(await scene.problems(), "");
  return vm;
}

/** Its VM answers with the status in the path, or misbehaves as the path says. */
async function addFaultyService(name: string, route: Partial<NetworkRoute> = {}): Promise<void> {
  const { address } = await addService(name, { targetPort: OTHER_PORT, ...route });
  const server = createServer(({ url = "", socket }, response) => {
    if (url === "/crash") socket.destroy();
    else if (url === "/garbage") socket.end("hello\r\n\r\n");
    else if (url.startsWith("/slow")) setTimeout(() => response.end(), SLOW_REQUEST_MS + 10);
    else if (url === "/cut") response.writeHead(200, { "content-length": 9 }).write("half", () => socket.end());
    else response.writeHead(Number(url.slice(1))).end();
  });
  await once(resources.use(server).listen(OTHER_PORT, address), "listening");
}

const seriesOf = (metric: MetricDescriptor, service?: string) =>
  signals.telemetry.series(metric).filter(({ attributes }) => attributes["blixard.service.name"] === service);

/** Returns the counts that are not 0. Their keys are the values of the other attributes, in the registry's order. */
function countsOf(metric: MetricDescriptor, service?: string): Record<string, number> {
  const keys = Object.keys(metric.attributes).filter((key) => !/project|service|vm\.id/.test(key));
  const counts = seriesOf(metric, service).map(({ attributes, value, values }) => {
    const key = keys.flatMap((each) => attributes[each] ?? []).join(" ");
    return [key, metric.instrument === "histogram" ? values.length : value] as const;
  });
  return Object.fromEntries(counts.filter(([, count]) => count !== 0));
}

async function expectCounts(metric: MetricDescriptor, service: string | undefined, expected: Record<string, number>) {
  const sumOf = (counts: typeof expected): number => Object.values(counts).reduce((sum, count) => sum + count, 0);
  const arrived = waitFor(metric.name, () => sumOf(countsOf(metric, service)) >= sumOf(expected));
  await arrived.finally(() => assert.deepEqual(countsOf(metric, service), expected));
}

const spansOf = (service: string) => spans.filter(({ attributes }) => attributes["blixard.service.name"] === service);

async function flood(url: string, count: number): Promise<readonly string[]> {
  using client = openHttp2(url);
  const ask = () => Array.fromAsync({ length: count / 10 }, () => client.get(new URL(url).pathname));
  return (await Promise.all(Array.from({ length: 10 }, ask))).flat();
}

async function restartDaemon(meanwhile?: () => Promise<unknown>): Promise<void> {
  signals.telemetry = createMemoryTelemetry();
  await scene.restart(meanwhile);
  await scene.apply();
}

const skip = skipWithoutRoot();
before(async () => {
  // If two threads write at once, HAProxy rarely drops a record. It counts that, but not for a service.
  if (!skip) scene = resources.use(await createProxyScene({ maxConnections: 128, threadCount: 1 }, {}, signals));
});
after(() => resources.disposeAsync());

describe("the signals of the edge", { skip }, () => {
  test("tell answers, server errors, crashes and broken answers apart", async () => {
    await addFaultyService("faulty");
    for (const path of ["200", "404", "500", "garbage", "cut"]) await get(`http://faulty.test/${path}`);
    await get("http://faulty.test/crash", { method: "POST" });
    await get("http://faulty.test/200", { method: "PATCH" });
    await get("http://faulty.test/200", { method: "PROPFIND" });
    await expectCounts(metrics.httpServerRequestDuration, "faulty", {
      "GET http 200 faulty-1": 1,
      "PATCH http 200 faulty-1": 1,
      "_OTHER http 200 faulty-1": 1,
      "GET http 404 faulty-1": 1,
      "GET http 500 500 faulty-1": 1,
      "GET http 502 broken faulty-1": 1,
      "GET http 200 broken faulty-1": 1,
      "POST http 502 broken faulty-1": 1,
    });
    await expectCounts(metrics.edgeRequests, "faulty", {
      "answered faulty-1": 4,
      "failed faulty-1": 1,
      "broken faulty-1": 3,
    });
  });

  test("find the VM that crashes for clients with open connections, and blame none for clients that leave", async (context) => {
    const [good, bad] = [await addService("panic"), await scene.addVm("panic-2", "panic")];
    await scene.apply();
    const agent = new Agent({ keepAlive: true });
    context.after(() => agent.destroy());
    {
      using leaving = openHttp2("http://panic.test");
      const held = Promise.all([leaving.get("/hold"), leaving.get("/hold")]);
      await Promise.race([held, waitFor("both requests", () => good.held.length + bad.held.length === 2)]);
    }
    bad.dropsRequests = true;
    for (let sent = 0; sent < 10; sent++) await get("http://panic.test/", { agent });
    const others = { "abandoned panic-1": 1, "abandoned panic-2": 1, "answered panic-1": 10 };
    await expectCounts(metrics.edgeRequests, "panic", others);
    await expectCounts(metrics.edgeRetries, "panic", { "panic-2": bad.requestCount - 1 });
    good.dropsRequests = true;
    const session = connectHttp2(`http://127.0.0.1:${HTTP_PORT}`);
    context.after(() => session.destroy());
    // HAProxy cannot repeat these, because their bodies never end. It writes no record of them either.
    for (let sent = 0; sent < 10; sent++) {
      const stream = session.request({ ":authority": "panic.test" }, { endStream: false });
      await new Promise((resolve) =>
        stream
          .on("error", () => {})
          .on("close", resolve)
          .on("end", resolve)
          .resume(),
      );
    }
    await expectCounts(metrics.edgeRequests, "panic", { ...others, "broken panic-1": 5, "broken panic-2": 5 });
    assert.partialDeepStrictEqual((await scene.traffic.readTraffic("panic", 0))?.recent, { broken: 10 });
    for (let sent = 0; sent < 2; sent++)
      await buffer(session.request({ ":authority": "panic.test", ":method": "POST" }).end());
    await expectCounts(metrics.edgeRequests, "panic", { ...others, "broken panic-1": 6, "broken panic-2": 6 });
  });

  test("count a cancelled stream of HTTP/2 as abandoned", async (context) => {
    const vm = await addService("cancel", { protocol: "http2", targetPort: PORTS.http2 });
    const session = connectHttp2(`http://127.0.0.1:${HTTP_PORT}`);
    context.after(() => session.destroy());
    const streams = ["GET", "POST"].map((method) =>
      session.request({ ":authority": "cancel.test", ":path": "/hold", ":method": method }),
    );
    await waitFor("the requests", () => vm.held.length === streams.length);
    for (const stream of streams) stream.close(constants.NGHTTP2_CANCEL);
    await expectCounts(metrics.edgeRequests, "cancel", { "abandoned cancel-1": 2 });
  });

  test("show a hang as requests in progress, refusals, abandoned requests and time-outs", async () => {
    scene.setService("port", { hostPort: 9002 });
    const vm = await addService("hung");
    const leaving = new AbortController();
    let refused = 0;
    const hold = () => get("http://hung.test/hold", { signal: AbortSignal.any([leaving.signal]) });
    const clients = Array.from({ length: 40 }, async () => (await hold()) === "429" && refused++);
    await waitFor("all requests", () => vm.held.length + refused === clients.length);
    await succeeds(buffer(connect(9002, "127.0.0.1")));
    await expectCounts(metrics.edgeConnectionFailures, "port", { refused: 1 });
    await expectCounts(metrics.edgeRequestActive, "hung", { "hung-1": 40 - refused });
    leaving.abort();
    await expectCounts(metrics.edgeRequests, "hung", { "abandoned hung-1": 40 - refused, refused });
    scene.setRoute("hung", "hung", { timeoutMs: 300 });
    await scene.apply();
    assert.equal(await get("http://hung.test/hold"), "504");
    const { value } = await waitFor("the time-out", () =>
      seriesOf(metrics.httpServerRequestDuration, "hung").find(
        ({ attributes }) => attributes["error.type"] === "timeout",
      ),
    );
    assert.ok(value > 0.29, String(value));
  });

  test("tell a dead VM from none, and end with their VM and their service", async () => {
    (await addService("dead")).kill();
    await get("http://dead.test/");
    await expectCounts(metrics.edgeRequests, "dead", { "unreachable dead-1": 1 });
    await expectCounts(metrics.edgeRetries, "dead", { "dead-1": 4 });
    scene.members.delete("dead-1");
    await scene.apply();
    await get("http://dead.test/");
    await expectCounts(metrics.edgeRequests, "dead", { unserved: 1 });
    scene.routes.delete("dead");
    await scene.apply();
    const all = [metrics.edgeRequests, metrics.edgeIo, metrics.edgeRequestActive, metrics.httpServerRequestDuration];
    assert.deepEqual(
      all.flatMap((metric) => seriesOf(metric, "dead")),
      [],
    );
  });

  test("have the status of a failed call of gRPC, and take the end of a WebSocket as normal", async (context) => {
    const { address } = await addService("calls", { targetPort: OTHER_PORT });
    const [server, encode] = [new Server(), (text: string) => Buffer.from(text)];
    const answer: handleUnaryCall<string, string> = ({ request }, reply) =>
      reply(request === "0" ? null : { code: Number(request) }, "done");
    server.register("/Test/End", answer, encode, String, "unary");
    await promisify(server.bindAsync.bind(server))(`${address}:${OTHER_PORT}`, ServerCredentials.createInsecure());
    const options = { "grpc.default_authority": "calls.test", "grpc.enable_http_proxy": 0 };
    const client = new Client(`127.0.0.1:${HTTP_PORT}`, credentials.createInsecure(), options);
    context.after(() => [client.close(), server.forceShutdown()]);
    for (let call = 0; call < 90; call++) {
      await new Promise(
        (resolve) => void client.makeUnaryRequest("/Test/End", encode, String, String([0, 5, 13][call % 3]), resolve),
      );
    }
    await expectCounts(metrics.httpServerRequestDuration, "calls", {
      "POST http 200 OK calls-1": 30,
      "POST http 200 NOT_FOUND calls-1": 30,
      "POST http 200 INTERNAL INTERNAL calls-1": 30,
    });
    await addService("chat");
    (await openWebSocket("chat.test"))[Symbol.dispose]();
    await expectCounts(metrics.edgeRequests, "chat", { "answered chat-1": 1 });
  });

  test("count a call of gRPC as failed if its trailers say so, or if it has none", async (context) => {
    const { address } = await addService("stream", { targetPort: OTHER_PORT });
    const server = createHttp2Server(({ url }, response) => {
      const [, status = "", bytes] = url.split("/");
      response.writeHead(200, { "content-type": "application/grpc+proto" });
      if (status !== "none") response.addTrailers({ "grpc-message": "why", "grpc-status": status });
      response.end(Buffer.alloc(Number(bytes)));
    });
    await once(server.listen(OTHER_PORT, address), "listening");
    const session = connectHttp2(`http://127.0.0.1:${HTTP_PORT}`);
    context.after(() => [session.destroy(), server.close()]);
    for (const status of ["0", "5", "14", "none"]) {
      for (const bytes of [5, 300_000]) {
        const call = { ":method": "POST", ":path": `/${status}/${bytes}`, "content-type": "application/grpc" };
        assert.equal((await buffer(session.request({ ":authority": "stream.test", ...call }).end())).length, bytes);
      }
    }
    await expectCounts(metrics.httpServerRequestDuration, "stream", {
      "POST http 200 OK stream-1": 2,
      "POST http 200 NOT_FOUND stream-1": 2,
      "POST http 200 UNAVAILABLE UNAVAILABLE stream-1": 2,
      "POST http 200 UNKNOWN UNKNOWN stream-1": 2,
    });
    await expectCounts(metrics.edgeRequests, "stream", { "answered stream-1": 4, "failed stream-1": 4 });
    const { attributes } = await waitFor("a failed span", () => spansOf("stream").find(({ failure }) => failure));
    assert.partialDeepStrictEqual(attributes, { "rpc.status_code": "UNAVAILABLE", "url.path": "/14/5" });
  });
});

describe("the spans and the other counts of the edge", { skip }, () => {
  test("begin a trace for a sampled request, and never pass on that of a client", async () => {
    await scene.setCertificate("shop");
    await addService("traced", { samplingRatio: 1, certificateId: "shop" });
    scene.setRoute("untraced", "traced");
    await scene.apply();
    const headers = { ...STRANGER };
    assert.doesNotMatch(await get("http://untraced.test/headers", { headers }), /traceparent|tracestate|baggage/);
    const received = await get("https://traced.test/headers", { headers });
    const { context, caller, name, attributes, failure } = await waitFor("the span", () => spansOf("traced")[0]);
    assert.ok(received.includes(`"traceparent":"00-${context.traceId}-${context.spanId}-01"`), received);
    assert.doesNotMatch(received, /a{32}|tracestate|baggage/);
    assert.deepEqual([name, failure, caller?.traceId], ["GET /", undefined, "a".repeat(32)]);
    assert.partialDeepStrictEqual(attributes, {
      ...{ "blixard.route.name": "traced", "blixard.node.id": "node-1", "blixard.vm.name": "traced-1" },
      ...{ "url.scheme": "https", "server.address": "traced.test", "url.path": "/headers" },
      ...{ "client.address": "127.0.0.1", "network.protocol.version": "1.1", "http.response.status_code": 200 },
    });
    await get(`https://traced.test/${"page/".repeat(600)}?secret`, { headers: { traceparent: "a b|c" } });
    const long = await waitFor("the next span", () => spansOf("traced")[1]);
    assert.deepEqual([long.attributes["url.path"].length, long.caller], [256, undefined]);
    await get("https://traced.test/reset/k7Qx2mZp9Lw4Tz8Bn3Vc");
    const reset = await waitFor("the third span", () => spansOf("traced")[2]);
    assert.equal(reset.attributes["url.path"], "/reset/(not shown)");
    assert.ok((reset.sourcePort ?? 0) > 0, "the VM's node finds the request by the port");
  });

  test("give a slow or failed request that was not sampled a span with its own host and path, but not its query", async () => {
    await addFaultyService("slow", { host: "*.slow.test", path: "/api", stripsPrefix: true });
    for (const path of ["slow/customers?token=secret", "500"]) await get(`http://eu.slow.test/api/${path}`);
    const failed = await waitFor("the spans", () => spansOf("slow").find(({ failure }) => failure !== undefined));
    const seen = spansOf("slow").map(({ attributes }) => `${attributes["server.address"]}${attributes["url.path"]}`);
    assert.deepEqual(seen, ["eu.slow.test/api/slow/customers", "eu.slow.test/api/500"]);
    const recent = scene.traffic.listRecentRequests().find(({ serviceId }) => serviceId === "slow") ?? assert.fail();
    const sums = [recent.requests, recent.failures].map((counts) => counts.reduce((sum, count) => sum + count));
    assert.deepEqual([sums, recent.failedVmId, recent.failedTraceId], [[2, 1], "slow-1", failed.context.traceId]);
  });

  test("count what the proxy answers itself", async () => {
    for (const url of ["http://nobody.test/", "https://nobody.test/", "http://traced.test/"]) await get(url);
    await buffer(connect(HTTP_PORT, "127.0.0.1").end("hello\r\n\r\n"));
    await expectCounts(metrics.edgeUnroutedRequests, undefined, { no_route: 1, handshake: 1, redirect: 1, invalid: 1 });
    assert.deepEqual(countsOf(metrics.edgeRecordDrops), {});
  });
});

describe("under load and through restarts, the signals", { skip }, () => {
  test("limit the series and spans that one VM can cause, and still count every request", async () => {
    await addFaultyService("odd");
    const startMs = performance.now();
    for (let status = 500; status < 600; status++) await get(`http://odd.test/${status}`);
    await expectCounts(metrics.edgeRequests, "odd", { "failed odd-1": 100 });
    assert.equal(
      countsOf(metrics.httpServerRequestDuration, "odd")["_OTHER http failed odd-1"],
      100 - histogramLimits.tally,
    );
    await restartDaemon();
    const more = spansOf("odd").length - failureSpanLimit.burst;
    assert.ok(more >= 0 && more <= ((performance.now() - startMs) / 1000) * failureSpanLimit.perSecond, String(more));
  });

  test("sample the route's share, but no more of a project than its limit", async () => {
    await addService("loud", { samplingRatio: 1 }, "blog");
    await addService("half", { samplingRatio: 0.5 });
    const sampledOf = async (name: string, count: number) =>
      (await flood(`http://${name}.test/headers`, count)).filter((text) => text.includes("traceparent")).length;
    const startMs = performance.now();
    const loud = await sampledOf("loud", 3000);
    const periods = Math.ceil((performance.now() - startMs) / 1000 / samplingLimit.seconds);
    assert.ok(loud >= samplingLimit.requests && loud <= periods * samplingLimit.requests + 10, String(loud));
    const half = await sampledOf("half", 400);
    assert.ok(half > 130 && half < 270, String(half));
    // On a busy machine, others may be slow enough to get a span too.
    const sampled = (name: string) => spansOf(name).filter(({ attributes }) => attributes["client.address"]);
    await waitFor("their spans", () => sampled("half").length === half);
    assert.equal(new Set(sampled("loud").map(({ context }) => context.traceId)).size, loud);
  });

  test("count each request and connection once, while processes are replaced and the daemon restarts", async (context) => {
    scene.setService("echo", { hostPort: 9000, targetPort: PORTS.echo });
    scene.setService("empty", { hostPort: 9001 });
    await scene.addVm("echo-1", "echo");
    const vm = await addService("steady");
    const echo = () => buffer(connect(9000, "127.0.0.1").end("12345"));
    const agent = new Agent({ keepAlive: true });
    context.after(() => agent.destroy());
    const held = get("http://steady.test/hold");
    await Promise.all([
      echo(),
      get("http://steady.test/", { agent }),
      waitFor("the request", () => vm.held.length > 0),
    ]);
    await once(connect(9001, "127.0.0.1").resume(), "close");
    await addService("newer");
    // The replaced process has this connection, but not this service.
    assert.equal(await get("http://newer.test/", { agent, servername: "steady.test" }), "newer-1");
    await restartDaemon(() => Promise.all([echo(), flood("http://steady.test/", 1000)]));
    vm.finish();
    await Promise.all([held, echo()]);
    await expectCounts(metrics.edgeRequests, "steady", { "answered steady-1": 1002 });
    await expectCounts(metrics.edgeRequests, "newer", { "answered newer-1": 1 });
    await expectCounts(metrics.edgeIo, "echo", { receive: 15, transmit: 15 });
    await expectCounts(metrics.edgeConnectionFailures, "empty", { unreachable: 1 });
    await restartDaemon();
    await expectCounts(metrics.edgeConnections, "echo", { "": 3 });
    assert.equal((await scene.traffic.readTraffic("echo", 0))?.recent.connections, 3);
    const { points = [], members = [] } = (await scene.traffic.readTraffic("steady", 3_600_000)) ?? {};
    assert.deepEqual(
      [points.reduce((sum, { answered }) => sum + answered, 0), members[0]?.recent.answered],
      [1002, 1002],
    );
  });

  test("keep the records of a proxy that crashes without a daemon, and count the requests that it had open", async () => {
    const vm = await addService("crash");
    const held = Promise.allSettled([get("http://crash.test/hold"), get("http://crash.test/hold")]);
    await waitFor("the requests", () => vm.held.length === 2);
    await expectCounts(metrics.edgeRequestActive, "crash", { "crash-1": 2 });
    await restartDaemon(async () => {
      await flood("http://crash.test/", 100);
      // HAProxy writes the record after the answer, and before the request leaves its counters.
      const { socketPath } = scene.newest();
      const isOpen = ({ svname, scur }: StatisticsRow) => svname === "crash-1" && scur === "2";
      await waitFor("their records", async () => (await readStatistics(socketPath)).some(isOpen));
      await Promise.all(scene.proxy.processes().map(({ identity }) => endProcess(identity, { graceMs: 0 })));
      await held;
    });
    await expectCounts(metrics.edgeRequests, "crash", { "answered crash-1": 100 });
    await expectCounts(metrics.edgeRecordDrops, undefined, { proxy_ended: 2 });
  });

  test("never hold up requests while nobody reads them, and count what did not fit", async () => {
    const name = "a-long-name-fills-the-pipe-sooner".padEnd(60, "x");
    await addService(name);
    let sent = 0;
    await restartDaemon(async () => {
      while ((await readInformation(scene.newest().socketPath)).get("DroppedLogs") === "0") {
        assert.deepEqual(new Set(await flood(`http://${name}.test/`, 500)), new Set([`${name}-1`]));
        sent += 500;
      }
    });
    const dropped = await waitFor("the drops", () => countsOf(metrics.edgeRecordDrops)["overflow"]);
    await expectCounts(metrics.edgeRequests, name, { [`answered ${name}-1`]: sent - dropped });
  });
});
