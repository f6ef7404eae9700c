/** What programs in guests send, with real clients, from their connections to the destinations. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { connect as connectHttp2 } from "node:http2";
import { type AddressInfo, connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { describe, test, type TestContext } from "node:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { Client, credentials, type ServiceError, status } from "@grpc/grpc-js";
import { createOtlpReceiver } from "#api/guest/otlp-receiver.ts";
import { Secret } from "#base/secret.ts";
import type { LogRecord } from "#model/log/log-query.ts";
import { createTelemetry } from "#telemetry/create-telemetry.ts";
import type { GuestSignal, Interruption } from "#telemetry/guest-port.ts";
import { encodeJson } from "#telemetry/otlp/encode/encode-json.ts";
import { parseExportResponse, parseRpcStatus } from "#telemetry/otlp/export-response.ts";
import type { GuestOptions } from "#telemetry/telemetry-options.ts";
import { aGuestSpan, metricsRequest, tracesRequest } from "#test/support/guest-requests.ts";
import { startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { otlpService } from "#test/support/otlp-services.ts";
import { scrapePage } from "#test/support/scrape-page.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { keepInMemory, readSpans } from "#test/support/memory-history.ts";

const PROTOBUF = { "content-type": "application/x-protobuf" };

async function startNode(t: TestContext, guests?: GuestOptions, isScraped = false) {
  const cleanup = new AsyncDisposableStack();
  t.after(() => cleanup.disposeAsync());
  const site = cleanup.use(await startOtlpReceiver());
  const directory = await mkdtemp(join(tmpdir(), "blixard-guests-"));
  cleanup.defer(() => rm(directory, { recursive: true, force: true }));
  const destinations = [{ endpoint: site.grpcEndpoint }];
  const telemetry = createTelemetry({
    resource: { serviceName: "blixard", serviceVersion: "1", clusterName: "a", clusterId: "a", nodeId: "node-1" },
    tracing: { enabled: true, samplingRatio: 0, destinations },
    metrics: {
      ...{ enabled: true, runtimeMetrics: false, destinations, exportIntervalMs: 3_600_000 },
      ...(isScraped && { destinations: [], guestDestinations: destinations }),
    },
    logging: { level: "error", format: "json", colour: false, destinations },
    spool: { directory, maximumBytes: 1 << 24, replayMetrics: false },
    ...(guests && { guests }),
    writeLog: () => undefined,
  });
  cleanup.defer(() => telemetry.shutdown(1_000));
  const kept = keepInMemory(telemetry);
  await telemetry.guests.routes.setProjects([]);
  const readiness = () => ({ ready: true, checks: [] });
  const page = await telemetry.startMetricsServer({ bind: { host: "127.0.0.1", port: 0 }, readiness });
  cleanup.defer(() => page.close());

  async function startGuest(vmName: string, project = "shop", lagMs = 0) {
    const interruptions: Interruption[] = [];
    const records: LogRecord[] = [];
    const vm = { vmId: `id-${vmName}`, vmName, project };
    const history = {
      bootId: () => "boot",
      causes: () => [],
      interruptions: () => interruptions,
      keepRecords: async (more: readonly LogRecord[]) => void records.push(...more),
      interruptionLagMs: () => lagMs,
    };
    const inlet = cleanup.use(telemetry.guests.open({ ...vm, ...history }));
    const { clock } = telemetry;
    const receiver = cleanup.use(
      createOtlpReceiver({ inlet, bytesPerSecond: telemetry.guests.bytesPerSecond, clock, tasks: strictTasks() }),
    );
    const server = createServer((socket) => receiver.accept(socket)).listen(0, "127.0.0.1");
    cleanup.defer(() => void server.close());
    await once(server, "listening");
    const { port } = server.address() as AddressInfo;
    const post = (signal: string, body: Uint8Array | string, headers: Record<string, string> = PROTOBUF) =>
      fetch(`http://127.0.0.1:${port}/v1/${signal}`, { method: "POST", headers, body });
    function call(signal: GuestSignal, body: Buffer, compression = 0): Promise<Buffer> {
      const options = { "grpc.default_compression_algorithm": compression };
      const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), options);
      const { path = "" } = otlpService(signal)["Export"] ?? {};
      const same = (bytes: Buffer): Buffer => bytes;
      const answer = Promise.withResolvers<Buffer>();
      client.makeUnaryRequest(path, same, same, body, (error, value) =>
        value ? answer.resolve(value) : answer.reject(error),
      );
      return answer.promise.finally(() => client.close());
    }
    return { inlet, interruptions, records, port, post, call };
  }

  async function counted(pattern: RegExp): Promise<number> {
    const lines = (await scrapePage(`http://127.0.0.1:${page.address.port}/metrics`)).split("\n");
    return lines.filter((line) => pattern.test(line)).reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
  }

  return { site, telemetry, kept, directory, startGuest, counted };
}

const named = (name: string): Buffer => tracesRequest([aGuestSpan({ name })]);

describe("a program in a guest", () => {
  test("gets one warning that a destination for totals may drop its deltas", async (t) => {
    const { post } = await (await startNode(t)).startGuest("web");
    async function isWarnedOf(aggregationTemporality: number): Promise<boolean> {
      const dataPoints = [{ timeUnixNano: `${Date.now()}000000`, asInt: "1" }];
      const metrics = [{ name: "orders", sum: { dataPoints, aggregationTemporality, isMonotonic: true } }];
      const request = JSON.stringify({ resourceMetrics: [{ scopeMetrics: [{ metrics }] }] });
      const answer = await post("metrics", request, { "content-type": "application/json" });
      return (await answer.text()).includes("TEMPORALITY_PREFERENCE=cumulative");
    }
    assert.deepEqual([await isWarnedOf(2), await isWarnedOf(1), await isWarnedOf(1)], [false, true, false]);
  });

  test("has its log records in the VM's log before it gets the answer", async (t) => {
    const { post, records } = await (await startNode(t)).startGuest("web");
    const ids = { traceId: "ab".repeat(16), spanId: "cd".repeat(8) };
    const timeMs = Date.now() - 1000;
    const attributes = [{ key: "order", value: { intValue: "7" } }];
    const logRecords = [
      { ...ids, timeUnixNano: `${timeMs}000000`, severityNumber: 17, body: { stringValue: "failed" }, attributes },
      { severityText: "WARNING", body: { kvlistValue: { values: attributes } } },
      ...Array.from({ length: 600 }, () => ({ eventName: "tick" })),
    ];
    const request = JSON.stringify({ resourceLogs: [{ scopeLogs: [{ logRecords }] }] });
    await post("logs", request, { "content-type": "application/json" });
    assert.partialDeepStrictEqual(records.slice(0, 3), [
      { ...ids, severity: "error", text: "failed", attributes: { order: "7", "service.name": "web" } },
      { severity: "warn", text: "{order: 7}", traceId: "" },
      { severity: "", text: "tick" },
    ]);
    assert.deepEqual([records.length, Math.round(records[0]?.timeMs ?? 0)], [602, timeMs]);
  });

  test("may use gRPC, protobuf or JSON on the same port, with or without gzip", async (t) => {
    const { site, startGuest, counted } = await startNode(t);
    const { post, call } = await startGuest("web");
    await call("traces", named("grpc"));
    await call("traces", named("grpc gzip"), 2);
    const answers = [
      await post("traces", named("protobuf")),
      await post("traces", gzipSync(named("protobuf gzip")), { ...PROTOBUF, "content-encoding": "gzip" }),
      await post("traces", encodeJson("traces", named("json")), { "content-type": "application/json; charset=utf-8" }),
    ];
    assert.deepEqual(await Promise.all(answers.map(async (each) => `${each.status} ${await each.text()}`)), [
      "200 ",
      "200 ",
      "200 {}",
    ]);
    await site.waitFor(({ spans }) => spans.length === 5);
    assert.deepEqual(
      site.spans.map(({ name }) => name),
      ["grpc", "grpc gzip", "protobuf", "protobuf gzip", "json"],
    );
    assert.deepEqual(site.spans[0]?.resource, {
      "service.name": "shop",
      "service.instance.id": "id-web/boot",
      "host.id": "id-web",
      "host.name": "web",
      "blixard.vm.id": "id-web",
      "blixard.vm.name": "web",
      "blixard.project.name": "shop",
      "blixard.node.id": "node-1",
    });
    assert.equal(await counted(/^blixard_vm_telemetry_accepted_total.*"web"/), 5);
  });

  test("may use zstd, also in several frames, within the same limit", async (t) => {
    const { site, startGuest } = await startNode(t, { bytesPerSecond: 1 << 26, maximumSeries: 100 });
    const { port, post } = await startGuest("web");
    const packed = (name: string) => zstdCompressSync(named(name));
    const send = async (...frames: Buffer[]) =>
      (await post("traces", Buffer.concat(frames), { ...PROTOBUF, "content-encoding": "zstd" })).status;
    const zeros = zstdCompressSync(Buffer.alloc(3 << 20));
    assert.equal(await send(packed("one"), packed("two")), 200);
    assert.equal(await send(zstdCompressSync(Buffer.alloc(1 << 25))), 413);
    assert.equal(await send(zeros, zeros), 413);
    assert.equal(await send(packed("cut off").subarray(0, -5)), 400);
    assert.equal(await send(named("plain")), 400);

    // The gRPC library of Node.js has no zstd.
    const session = connectHttp2(`http://127.0.0.1:${port}`);
    const headers = { "content-type": "application/grpc", "grpc-encoding": "zstd" };
    const call = session.request({ ":method": "POST", ":path": otlpService("traces")["Export"]?.path, ...headers });
    const message = packed("grpc");
    call.end(Buffer.concat([Uint8Array.of(1, 0, 0, 0, message.length), message])).resume();
    assert.partialDeepStrictEqual((await once(call, "trailers"))[0], { "grpc-status": "0" });
    session.destroy();
    await site.waitFor(({ spans }) => spans.map(({ name }) => name).join() === "one,two,grpc");
  });

  test("loses no span to a byte that is not UTF-8, and only the one that is malformed", async (t) => {
    const { site, startGuest, counted } = await startNode(t);
    const { post, call } = await startGuest("web");
    const request = tracesRequest(["cafe", "broken", "good"].map((name) => aGuestSpan({ name })));
    request.write("café", request.indexOf("cafe"), "latin1");
    request[request.indexOf("broken") - 1] = 127;
    const reason = "1 were dropped: they are not valid OTLP; the first fault: a field is longer than its message";
    for (const answer of [await call("traces", request), Buffer.from(await (await post("traces", request)).bytes())])
      assert.deepEqual(parseExportResponse("traces", answer), { kind: "partial", rejectedItems: 1, reason });
    await site.waitFor(({ spans }) => spans.map(({ name }) => name).join() === "caf\uFFFD,good,caf\uFFFD,good");
    assert.equal(await counted(/^blixard_vm_telemetry_dropped_total.*"malformed"/), 2);
  });

  test("learns which points were dropped, and the others arrive", async (t) => {
    const { site, startGuest, counted } = await startNode(t);
    const { call } = await startGuest("web");
    const points = [{ attributes: { a: "now" } }, { attributes: { a: "later" }, timeMs: Date.now() + 11 * 60_000 }];
    assert.deepEqual(parseExportResponse("metrics", await call("metrics", metricsRequest("shop.orders", points))), {
      kind: "partial",
      rejectedItems: 1,
      reason: "1 were dropped: their time is in the future",
    });
    await site.waitFor((received) => received.points.some(({ series }) => series === "shop.orders{a=now}"));
    assert.equal(await counted(/^blixard_vm_telemetry_dropped_total.*"future"/), 1);
  });

  test("cannot pose as a node", async (t) => {
    const { site, startGuest } = await startNode(t);
    const { post } = await startGuest("web");
    for (const name of ["blixard", "a/blixard", "blixard-cli"]) {
      await post("traces", tracesRequest([aGuestSpan()], { "service.name": name }));
    }
    await site.waitFor(({ spans }) => spans.length === 3);
    const services = site.spans.map(({ resource }) => resource["service.name"]);
    assert.deepEqual(services, ["blixard-in-vm", "a/blixard-in-vm", "blixard-cli-in-vm"]);
  });

  test("gets a child span from the host where it was halted or throttled", async (t) => {
    const { site, kept, startGuest } = await startNode(t);
    const { post, interruptions } = await startGuest("web");
    const [at, traceId] = [Date.now() - 60_000, "c".repeat(32)];
    const cause = { traceId: "a".repeat(32), spanId: "b".repeat(16), sampled: true };
    interruptions.push(
      { kind: "halted", startTimeMs: at, endTimeMs: at + 42, reason: "node-2 was drained", cause },
      { kind: "throttled", startTimeMs: at + 1000, endTimeMs: at + 3000, share: 0.5, reason: "its limit", cause },
    );
    const span = (digit: string, fromMs: number, durationMs: number) =>
      aGuestSpan({ traceId, spanId: digit.repeat(16), startTimeMs: at + fromMs, durationMs });
    // The guest's clock stood still: the first span seems to end during the halt, and the third to begin in it.
    await post("traces", tracesRequest([span("1", -5, 8), span("2", -50, 10), span("3", 2, 5), span("4", 2600, 900)]));
    await site.waitFor(({ spans }) => spans.length > 4);
    const ofHost = site.spans.filter(({ resource }) => resource["service.name"] === "blixard");
    assert.deepEqual(
      ofHost.map(({ parentSpanId, name, attributes }) => [
        parentSpanId[0],
        name,
        attributes["blixard.vm.interruption.summary"],
      ]),
      [
        ["1", "halted: node-2 was drained", "halted 42 ms: node-2 was drained"],
        ["4", "throttled: its limit", "throttled about 200 ms: its limit"],
      ],
    );
    const spans = await readSpans(kept, traceId, ["shop"]);
    assert.deepEqual(
      spans.flatMap(({ links }) => links.map((link) => link.traceId)),
      [cause.traceId, cause.traceId],
    );
  });

  test("also gets it if its span arrives before the node has measured the wait", async (t) => {
    const { site, startGuest } = await startNode(t);
    const { post, interruptions, inlet } = await startGuest("web", "shop", 3_600_000);
    const startTimeMs = Date.now() - 1000;
    await post("traces", tracesRequest([aGuestSpan({ startTimeMs, durationMs: 1000 })]));
    await site.waitFor(({ spans }) => spans.length === 1);
    interruptions.push({ kind: "waited", startTimeMs, endTimeMs: startTimeMs + 300, reason: "slow", cause: undefined });
    // A guest that ends does not wait any longer.
    inlet[Symbol.dispose]();
    await site.waitFor(({ spans }) => spans[1]?.name === "waited: slow");
  });
});

describe("the guest's system", () => {
  test("keeps one start time after the node's clock was ahead", async (t) => {
    const { site, telemetry, startGuest } = await startNode(t);
    const ahead = t.mock.method(telemetry.clock, "now", () => Date.now() + 86_400_000);
    const { inlet } = await startGuest("web");
    ahead.mock.restore();
    const points = () =>
      site.points.filter(({ name, resource }) => name === "system.memory.usage" && resource["host.id"] === "id-web");
    for (const count of [1, 2]) {
      inlet.reportSystem({ load: [0, 0, 0], memory: { totalBytes: 1000, availableBytes: 700 }, fileSystems: [] });
      await site.waitFor(() => points().length === count);
    }
    const [first = assert.fail(), second] = points();
    assert.ok(first.startUnixNano <= first.timeUnixNano);
    assert.equal(second?.startUnixNano, first.startUnixNano);
  });

  test("arrives with the names of the semantic conventions, and so does its journal", async (t) => {
    const { site, startGuest } = await startNode(t);
    const { inlet } = await startGuest("web");
    const sizes = { totalBytes: 100, usedBytes: 60, availableBytes: 35 };
    const fileSystems = [{ mountPoint: "/", device: "/dev/vda", type: "ext4", ...sizes }];
    inlet.reportSystem({ load: [0.5, 1, 2], memory: { totalBytes: 1000, availableBytes: 700 }, fileSystems });
    const entry = `__CURSOR=s=1\n__REALTIME_TIMESTAMP=${Date.now()}000\nPRIORITY=4\nSYSLOG_IDENTIFIER=cron\nMESSAGE=late\n\n`;
    const cursors: string[] = [];
    await inlet.forwardJournal(Readable.from([Buffer.from(entry)]), (cursor) => cursors.push(cursor), t.signal);
    await site.waitFor(({ points, logs }) => points.length > 0 && logs.length > 0);
    const ofGuest = site.points.filter(({ resource }) => resource["host.id"] === "id-web");
    assert.deepEqual(
      ofGuest.map(({ name, value }) => `${name} ${value}`),
      [
        ...["blixard.vm.load 0.5", "blixard.vm.load 1", "blixard.vm.load 2"],
        ...["system.memory.limit 1000", "system.memory.usage 300", "system.memory.linux.available 700"],
        ...["system.filesystem.limit 100", ...[60, 35, 5].map((bytes) => `system.filesystem.usage ${bytes}`)],
      ],
    );
    const [{ body, resource } = assert.fail()] = site.logs;
    assert.deepEqual(
      [body, resource["service.name"], resource["blixard.vm.name"], cursors],
      ["late", "cron", "web", ["s=1"]],
    );
  });

  test("has a journal that is not forwarded past a missing entry, unless it begins there", async (t) => {
    const { inlet } = await (await startNode(t)).startGuest("web");
    async function forward(...pieces: readonly (readonly string[])[]) {
      const texts = pieces.map((numbers) => numbers.map((number) => `__CURSOR=s=1;i=${number}\n\n`).join(""));
      const cursors: string[] = [];
      const output = Readable.from(texts.map((text) => Buffer.from(text)));
      return [await inlet.forwardJournal(output, (cursor) => cursors.push(cursor), t.signal), cursors.at(-1)];
    }
    assert.deepEqual(await forward(["9", "a", "c"]), ["gap", "s=1;i=a"]);
    assert.deepEqual(await forward(["9", "a"], ["c"]), ["gap", "s=1;i=a"]);
    assert.deepEqual(await forward(["c"], ["d", "1"]), ["ended", "s=1;i=1"]);
  });
});

describe("bad input", () => {
  test("is refused and counted, and the next request arrives", async (t) => {
    const { site, startGuest, counted } = await startNode(t, { bytesPerSecond: 1 << 26, maximumSeries: 100 });
    const { port, post, call } = await startGuest("web");
    const garbage = connect(port, "127.0.0.1").end(Buffer.alloc(100_000, 0xfe));
    await once(garbage.on("error", () => undefined).resume(), "close").catch(() => undefined);
    const answers = [
      await post("traces", gzipSync(Buffer.alloc(1 << 25)), { ...PROTOBUF, "content-encoding": "gzip" }),
      await post("traces", Buffer.alloc(5 << 20)),
      await post("traces", "not protobuf"),
      await post("traces", '{"resourceSpans": 1}', { "content-type": "application/json" }),
      await post("traces", "a", { "content-type": "text/plain" }),
      await post("profiles", named("a")),
    ];
    assert.deepEqual(
      answers.map((answer) => answer.status),
      [413, 413, 400, 400, 415, 404],
    );
    await assert.rejects(call("logs", Buffer.from("not protobuf")), { code: status.INVALID_ARGUMENT });
    assert.equal(await counted(/^blixard_vm_telemetry_refused_total/), 7);
    await post("traces", named("good"));
    await site.waitFor(({ spans }) => spans.length === 1);
  });

  test("above the VM's rate is refused in the way that SDKs retry, and other VMs do not notice", async (t) => {
    const { site, startGuest, counted } = await startNode(t, { bytesPerSecond: 65_536, maximumSeries: 100 });
    const [noisy, quiet] = [await startGuest("noisy"), await startGuest("quiet")];
    // It costs as much as the largest request: a minute of this VM's rate.
    await noisy.post("traces", gzipSync(Buffer.alloc(5 << 20)), { ...PROTOBUF, "content-encoding": "gzip" });
    const answer = await noisy.post("traces", named("noisy"));
    assert.deepEqual([answer.status, answer.headers.get("retry-after")], [429, "1"]);
    const { code, metadata } = (await noisy
      .call("traces", named("noisy"))
      .catch((error: unknown) => error)) as ServiceError;
    assert.equal(code, status.UNAVAILABLE);
    assert.equal(parseRpcStatus(metadata.get("grpc-status-details-bin")[0] as Buffer)?.retryDelayMs, 1000);
    assert.equal(metadata.get("google.rpc.retryinfo-bin").length, 1);
    assert.equal((await quiet.post("traces", named("quiet"))).status, 200);
    await site.waitFor(({ spans }) => spans.length > 0);
    assert.deepEqual(
      site.spans.map(({ name }) => name),
      ["quiet"],
    );
    assert.equal(await counted(/^blixard_vm_telemetry_refused_total.*"rate_limited"/), 2);
  });

  test("that the destination refuses costs no other VM, and the node's own export stays healthy", async (t) => {
    const { site, telemetry, startGuest, counted } = await startNode(t);
    const [bad, good] = [await startGuest("bad"), await startGuest("good")];
    site.misbehave({ kind: "refuse", grpcCode: status.INVALID_ARGUMENT }, { times: 1, signal: "traces" });
    await bad.post("traces", named("bad"));
    await waitFor("the refusal", async () => (await counted(/^blixard_telemetry_forwarded_total.*INVALID_ARG/)) === 1);
    await good.post("traces", named("good"));
    await site.waitFor(({ spans }) => spans[0]?.name === "good");
    assert.deepEqual(
      telemetry.destinations().filter(({ state }) => state === "failing"),
      [],
    );
  });
});

describe("destinations", () => {
  test("get the metrics of guests from a node whose own are scraped", async (t) => {
    const { site, startGuest } = await startNode(t, undefined, true);
    await (await startGuest("web")).call("metrics", metricsRequest("shop.orders", [{ attributes: { a: "now" } }]));
    await site.waitFor((received) => received.points.some(({ series }) => series === "shop.orders{a=now}"));
  });

  test("get the spans that waited on disk while they were down", async (t) => {
    const { site, directory, startGuest } = await startNode(t);
    const { post } = await startGuest("web");
    site.misbehave({ kind: "refuse" });
    assert.equal((await post("traces", named("waits"))).status, 200);
    const files = () => readdir(directory, { recursive: true });
    await waitFor("the spool", async () => (await files()).some((file) => /^guests\/traces\/.*\.request$/.test(file)));
    site.misbehave(undefined);
    await site.waitFor(({ spans }) => spans[0]?.name === "waits");
  });

  test("of a project are awaited, and stay for the last data of a guest that leaves", async (t) => {
    const { site, telemetry, startGuest } = await startNode(t);
    await using own = await startOtlpReceiver();
    const shop = await startGuest("web");
    const withheld = { id: "p-1", name: "shop", generation: 1, otlp: undefined };
    await telemetry.guests.routes.setProjects([withheld]);
    assert.equal((await shop.post("traces", named("early"))).status, 503);
    const otlp = { endpoint: own.httpEndpoint, protocol: "http/json" } as const;
    await telemetry.guests.routes.setProjects([{ ...withheld, otlp }]);
    await telemetry.guests.routes.setProjects([withheld]);
    await shop.post("traces", named("last"));
    await own.waitFor(({ spans }) => spans[0]?.name === "last");
    assert.deepEqual(site.spans, []);
  });

  test("of a project get its guests' telemetry instead of the site, until they are removed", async (t) => {
    const { site, telemetry, startGuest } = await startNode(t);
    await using own = await startOtlpReceiver();
    const [shop, other] = [await startGuest("web"), await startGuest("db", "other")];
    for (const generation of [1, 2]) {
      const headers = { "x-token": new Secret(`token-${generation}`) };
      const otlp = { endpoint: own.httpEndpoint, protocol: "http/json", headers } as const;
      await telemetry.guests.routes.setProjects([{ id: "p-1", name: "shop", generation, otlp }]);
      await shop.post("traces", named(`own ${generation}`));
      await own.waitFor(({ spans }) => spans.at(-1)?.name === `own ${generation}`);
      assert.equal(own.requests.at(-1)?.headers["x-token"], `token-${generation}`);
    }
    await other.post("traces", named("other"));
    await telemetry.guests.routes.setProjects([]);
    await shop.post("traces", named("again"));
    await site.waitFor(({ spans }) => spans.length === 2);
    assert.deepEqual(site.spans.map(({ name }) => name).toSorted(), ["again", "other"]);
  });
});
