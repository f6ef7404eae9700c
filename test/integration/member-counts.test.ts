/** What a node counts of a member of a group. `test/images/sdk-counts.test.ts` has real SDKs. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { Agent } from "node:http";
import { connect, createServer } from "node:net";
import { buffer } from "node:stream/consumers";
import { describe, test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { succeeds } from "#base/waiting.ts";
import { ExportMetricsServiceRequestSchema as Metrics } from "#gen/otlp/opentelemetry/proto/collector/metrics/v1/metrics_service_pb.ts";
import { ExportTraceServiceRequestSchema as Traces } from "#gen/otlp/opentelemetry/proto/collector/trace/v1/trace_service_pb.ts";
import { AggregationTemporality } from "#gen/otlp/opentelemetry/proto/metrics/v1/metrics_pb.ts";
import { Span_SpanKind } from "#gen/otlp/opentelemetry/proto/trace/v1/trace_pb.ts";
import { bucketOfDuration } from "#model/group/request-counts.ts";
import type { GuestSignal } from "#telemetry/guest-port.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { aGuestSpan, keyValues, tracesRequest } from "#test/support/guest-requests.ts";
import { openMemberInlet } from "#test/support/member-inlet.ts";
import { createProxyScene } from "#test/support/proxy-scene.ts";
import { get, openHttp2, openWebSocket } from "#test/support/proxy-traffic.ts";
import { scrapePage } from "#test/support/scrape-page.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { readSpans } from "#test/support/memory-history.ts";

type Member = Awaited<ReturnType<typeof openMemberInlet>>;
type Point = readonly [route: string, status: number, fast: number, slow?: number];

const BEGIN_MS = Date.now() - 600_000;

async function send({ inlet }: Member, signal: GuestSignal, body: Buffer): Promise<void> {
  const answer = await inlet.receive({ signal, encoding: "protobuf", compression: undefined, body });
  assert.deepEqual(answer, { kind: "accepted", droppedItems: 0, message: "" });
}

/** Lets 10 s pass, and sends a cumulative histogram with the old names. */
function exportTotals(member: Member, [start, end]: [number, number], ...points: Point[]): Promise<void> {
  const nanoOf = (second: number): bigint => BigInt(BEGIN_MS + second * 1000) * 1_000_000n;
  const dataPoints = points.map(([route, status, fast, slow = 0]) => ({
    ...{ startTimeUnixNano: nanoOf(start), timeUnixNano: nanoOf(end), count: BigInt(fast + slow) },
    ...{ explicitBounds: [5, 250, 500], bucketCounts: [fast, 0, slow, 0].map(BigInt) },
    attributes: keyValues({ ...(route && { "http.target": route }), "http.status_code": String(status) }),
  }));
  const value = { dataPoints, aggregationTemporality: AggregationTemporality.CUMULATIVE };
  const metrics = [{ name: "http.server.duration", unit: "ms", data: { case: "histogram" as const, value } }];
  const request = create(Metrics, { resourceMetrics: [{ scopeMetrics: [{ metrics }] }] });
  member.skip(10_000);
  return send(member, "metrics", Buffer.from(toBinary(Metrics, request)));
}

describe("the histograms of a member", () => {
  test("count only what is new since a template, and go on after a restart of the program", async () => {
    await using member = await openMemberInlet();
    await exportTotals(member, [-3600, 10], ["/cart", 200, 900], ["/cart", 503, 70]);
    assert.equal(member.take("metrics").requests, 0);
    await exportTotals(member, [-3600, 20], ["/cart", 200, 918], ["/cart", 503, 70], ["/cart", 500, 2]);
    assert.partialDeepStrictEqual(member.take("metrics"), { requests: 20, failures: 2, requestsPerSecond: 2 });
    for (const _ of ["sent", "repeated"]) await exportTotals(member, [22, 30], ["/cart", 200, 1000]);
    assert.partialDeepStrictEqual(member.take("metrics"), { requests: 1020, failures: 2 });
  });

  test("leave out checks, also without routes, and the durations of the warm-up", async () => {
    await using member = await openMemberInlet();
    await exportTotals(member, [0, 10], ["/health", 200, 50], ["/health", 503, 3], ["", 200, 5, 1]);
    member.skip();
    await exportTotals(member, [0, 20], ["", 200, 11, 3]);
    const { requests, failures, durations } = member.take("metrics");
    assert.deepEqual([requests, failures, durations[0], durations[bucketOfDuration(300)]], [4, 0, 1, 2]);
  });

  test("give the rate of all processes, also if an export comes early", async () => {
    await using member = await openMemberInlet();
    await exportTotals(member, [0, 10], ["/cart", 200, 100]);
    await exportTotals(member, [3, 13], ["/cart", 200, 50]);
    await exportTotals(member, [0, 16], ["/cart", 200, 160]);
    assert.equal(member.take("metrics").requestsPerSecond, 15);
  });

  test("are compared up to a limit of series, and the rest is counted", async (t) => {
    await using member = await openMemberInlet();
    await exportTotals(member, [0, 10], ...Array.from({ length: 1030 }, (_, index): Point => [`/${index}`, 200, 1]));
    assert.equal(member.take("metrics").requests, 1024);
    const readiness = () => ({ ready: true, checks: [] });
    const page = await member.telemetry.startMetricsServer({ bind: { host: "127.0.0.1", port: 0 }, readiness });
    t.after(() => page.close());
    const text = await scrapePage(`http://127.0.0.1:${page.address.port}/metrics`);
    assert.match(text, /^blixard_vm_telemetry_dropped_total.*"not_compared".* 6$/m);
  });

  test("are not handed over from before a comparison", async () => {
    await using member = await openMemberInlet();
    member.skip(120_000);
    await exportTotals(member, [0, 10], ["/cart", 500, 9]);
    assert.equal(member.take("metrics").requests, 0);
  });
});

describe("the spans of a guest", () => {
  const spanWith = (attributes: Record<string, string>) => aGuestSpan({ attributes });

  test("are counted, and a failed trace outlasts later spans and the VM", async () => {
    await using member = await openMemberInlet();
    const first = [
      spanWith({ "user_agent.original": "blixard-health-check", "http.response.status_code": "503" }),
      spanWith({ "rpc.service": "grpc.health.v1.Health" }),
      { ...spanWith({ "http.response.status_code": "500" }), kind: Span_SpanKind.CLIENT },
      spanWith({ "rpc.grpc.status_code": "5" }),
      spanWith({ "rpc.grpc.status_code": "13" }),
      spanWith({ "error.type": "java.lang.Exception" }),
    ];
    await send(member, "traces", tracesRequest(first));
    const { requests, failures, failedExample } = member.take("spans");
    assert.deepEqual([requests, failures], [3, 2]);
    member.inlet[Symbol.dispose]();
    const read = (id: string) => readSpans(member.history, id, ["shop"]);
    assert.partialDeepStrictEqual(await read(failedExample?.traceId ?? ""), [
      { attributes: { "rpc.grpc.status_code": "13" } },
    ]);
  });

  const ofGroup = { "blixard.group.name": "web", "blixard.group.version": 7n };
  const own = { "service.name": "shop", "service.version": "1.2" };
  for (const [kind, sent, expected] of [
    [
      "group",
      { "service.name": "unknown_service:node" },
      { ...ofGroup, "service.name": "web", "service.version": "7" },
    ],
    ["group", { ...own, "blixard.group.name": "other" }, { ...ofGroup, ...own }],
    ["job", {}, { "blixard.job.name": "web", "blixard.job.run": 7n, "service.name": "web" }],
  ] as const) {
    test(`name their ${kind}, with the resource ${JSON.stringify(sent)}`, async (context) => {
      await using member = await openMemberInlet({ owner: { kind, name: "web", version: 7 } });
      const forward = context.mock.method(member.telemetry.guests.routes, "forward");
      await send(member, "traces", tracesRequest([aGuestSpan()], sent));
      const { resourceSpans } = fromBinary(Traces, forward.mock.calls[0]?.arguments[2].bytes ?? assert.fail());
      const stamped = resourceSpans[0]?.resource?.attributes.map(({ key, value }) => [key, value?.value.value]);
      assert.partialDeepStrictEqual(Object.fromEntries(stamped ?? []), expected);
      assert.equal(member.take("spans").requests, kind === "group" ? 1 : 0);
    });
  }
});

test(
  "the real proxy shows requests that hang, dropped connections, and durations",
  { skip: skipWithoutRoot() },
  async (context) => {
    await using member = await openMemberInlet();
    const { guests } = member.telemetry;
    const signals = { memberCounts: guests.members, recordSpans: guests.recordEdgeSpans.bind(guests) };
    await using scene = await createProxyScene({ threadCount: 1 }, {}, signals);
    scene.setService("web");
    scene.setService("raw", { hostPort: 9000, targetPort: 3004 });
    scene.setRoute("web", "web", { samplingRatio: 0 });
    const vm = await scene.addVm("canary", "web", "raw");
    const owner = { kind: "group", name: "web", version: 7 };
    scene.members.set("canary", { ...(scene.members.get("canary") ?? assert.fail()), owner });
    await using raw = createServer((socket) =>
      socket
        .on("error", () => {})
        .on("data", (data) => (String(data) === "bad" ? socket.resetAndDestroy() : socket.end())),
    );
    await once(raw.listen(3004, vm.address), "listening");
    await scene.apply();

    using _ = await openWebSocket("web.test");
    {
      using client = openHttp2("http://web.test");
      const held = Promise.all([client.get("/hold"), client.get("/hold"), client.get("/hold")]);
      for (const text of ["good", "bad", "good"]) {
        const socket = connect(9000, "127.0.0.1");
        socket.write(text);
        await succeeds(buffer(socket));
      }
      const isRead = () => member.take("edge").waiting === 3 && member.take("connections").requests >= 3;
      await Promise.race([held, waitFor("the requests that wait, without the WebSocket", isRead)]);
      const agent = new Agent({ keepAlive: true });
      context.after(() => agent.destroy());
      await get("http://web.test/", { agent });
      vm.dropsRequests = true;
      await get("http://web.test/", { method: "POST", agent });
      await waitFor("the dropped request", () => member.take("edge").failures === 1);
      assert.partialDeepStrictEqual(member.take("connections"), { requests: 3, failures: 1 });
    }
    await waitFor("the requests that were given up", () => member.take("edge").requests >= 5);
    const { requests, failures, failedExample } = member.take("edge");
    assert.deepEqual([requests, failures], [5, 4]);
    assert.partialDeepStrictEqual(await readSpans(member.history, failedExample?.traceId ?? "", ["shop"]), [
      { status: { code: "error" }, attributes: { "blixard.group.name": "web", "blixard.group.version": 7 } },
    ]);
    const { halves } = await member.history.traces.read(failedExample?.traceId ?? "", {
      guests: ["shop"],
      withCopies: false,
    });
    assert.partialDeepStrictEqual(halves, [{ isOfEdge: true, vmId: "canary", method: "POST" }]);

    member.skip();
    vm.dropsRequests = false;
    await get("http://web.test/");
    await waitFor("the request after the warm-up", () => member.take("edge").requests === 6);
    assert.deepEqual(member.take("edge").durations.filter(Boolean), [1]);
  },
);
