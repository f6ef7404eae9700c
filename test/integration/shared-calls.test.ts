/** What one user or a stranger does to a node's connections, calls, audit and traces leaves room for everybody else. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { type ClientHttp2Session, connect as connectHttp2, constants } from "node:http2";
import { connect } from "node:net";
import { PassThrough, Readable } from "node:stream";
import { test, type TestContext } from "node:test";
import { createClient, type Transport } from "@connectrpc/connect";
import { denialLimits } from "#api/call/audit.ts";
import { guestTrafficLimits } from "#api/call/guest-traffic.ts";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { grpcServerRejected } from "#gen/telemetry/metrics.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createRecorder } from "#telemetry/recorder/recorder.ts";
import { createScope } from "#telemetry/resource/resource.ts";
import { createContextPolicy } from "#telemetry/tracing/context-policy.ts";
import { createTracing } from "#telemetry/tracing/tracing.ts";
import { type ApiFixtureOptions, noGuests, noMachines } from "#test/support/api-server.ts";
import { envelope } from "#test/support/http-calls.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { runningWeb } from "#test/support/placed-web.ts";
import { type Person, startProjects } from "#test/support/project-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createMemoryHistory, readSpans } from "#test/support/memory-history.ts";

const GRPC = { ":method": "POST", "content-type": "application/grpc" };
const hex = (bytes: number): string => randomBytes(bytes).toString("hex");

/** Eve works in the shop, and Bob in the default project. */
async function start(context: TestContext, options: ApiFixtureOptions = {}) {
  const scene = await startProjects(context, options);
  await scene.owner.run("project create shop");
  await scene.addImage("default", "demo");
  const eve = await scene.logIn("eve", "--role viewer --project shop");
  const bob = await scene.logIn("bob", "--role operator --project default");

  function open(person?: Person, localAddress = "127.0.0.2"): ClientHttp2Session {
    const port = Number(scene.api.addresses.tcp.split(":")[1]);
    const createConnection = () => person?.connect() ?? connect({ host: "127.0.0.1", port, localAddress });
    const session = connectHttp2("http://localhost", { createConnection, settings: { initialWindowSize: 0 } });
    context.after(() => session.destroy());
    return session.on("error", () => undefined);
  }
  return { ...scene, eve, bob, open };
}

/** The session has no window, so the answer is never read. Resolves when it has begun, or the connection is closed. */
function beginCall(session: ClientHttp2Session, path: string, headers: object = GRPC) {
  const stream = session.request({ ...headers, ":path": `/${path}` }).on("error", () => undefined);
  stream.end(envelope(""));
  return new Promise<typeof stream>((resolve) => {
    for (const event of ["response", "close"]) stream.once(event, () => resolve(stream));
  });
}

for (const who of ["a stranger", "a user"]) {
  test(`${who} who keeps every connection busy with refused calls locks nobody out`, async (context) => {
    const { api, eve, bob, open, logIn } = await start(context, { limits: { maximumConnections: 16 } });
    const watch = await beginCall(open(bob), "blixard.v1.VmService/WatchVms");
    const json = { ":method": "POST", "content-type": "application/json" };
    for (let count = 0; count < 40; count++) {
      await beginCall(open(who === "a user" ? eve : undefined), "blixard.v1.NodeService/DrainNode", json);
    }
    await bob.run("vm list");
    await logIn("carol", "--role viewer");
    assert.equal(watch.closed, false);
    const warning = api.telemetry.logs.find(({ message }) => message.startsWith("closed a connection"));
    assert.equal(warning?.attributes["network.peer.address"], who === "a user" ? "127.0.0.1" : "127.0.0.2");
  });
}

test("a stranger who takes every call that strangers get keeps nobody from logging in", async (context) => {
  const { open, logIn } = await start(context, { limits: { maximumCalls: 32 } });
  const session = open();
  await Promise.all(Array.from({ length: 20 }, () => beginCall(session, "grpc.health.v1.Health/Watch")));
  await logIn("carol", "--role viewer");
});

test("a stranger who cancels too many calls does not get the connections of users closed", async (context) => {
  const limits = { maximumCalls: 20_000, maximumStreamingCalls: 20_000 };
  // Time stands still. Otherwise, a busy machine would cancel the calls so slowly that they stay within the rate.
  const { api, bob, open } = await start(context, { limits, monotonicMs: () => 0 });
  const begin = (session: ClientHttp2Session, path: string) =>
    Promise.all(Array.from({ length: 100 }, () => beginCall(session, path)));
  const own = open(bob);
  const watches = await begin(own, "blixard.v1.VmService/WatchVms");
  const hostile = Array.from({ length: 10 }, () => open());
  const calls = await Promise.all(hostile.map((session) => begin(session, "grpc.health.v1.Health/Watch")));
  for (const call of calls.flat()) call.close(constants.NGHTTP2_CANCEL);
  await waitFor("a connection of the stranger to be closed", () => hostile.some(({ destroyed }) => destroyed));
  for (const watch of watches) watch.close(constants.NGHTTP2_CANCEL);
  await waitFor("the watches to end", () => api.telemetry.spansNamed("blixard.v1.VmService/WatchVms").length === 100);
  assert.equal((await beginCall(own, "blixard.v1.VmService/WatchVms")).closed, false);
});

for (const way of ["a server", "an agent"]) {
  test(`the users of one project cannot take all streams through ${way}`, async (context) => {
    const { eve, bob, logIn, startAgent } = await start(context, { limits: { maximumStreamingCalls: 12 } });
    const address = way === "an agent" ? await startAgent() : undefined;
    const ended = new AbortController();
    context.after(() => ended.abort());
    async function watchAll(transport: Transport): Promise<number> {
      for (let count = 0; ; count++) {
        const watch = createClient(VmService, transport).watchVms({}, ended)[Symbol.asyncIterator]();
        const failure = await watch.next().then(() => "", String);
        if (failure === "") continue;
        assert.match(failure, /no room for more streams of user/);
        return count;
      }
    }
    const counts = [await watchAll(eve.transport(address))];
    for (const name of ["eve-2", "eve-3"]) {
      counts.push(await watchAll((await logIn(name, "--role viewer --project shop")).transport(address)));
    }
    assert.deepEqual([...counts, await watchAll(bob.transport(address))], [6, 2, 0, 2]);
  });
}

test("a user whose calls are denied without end does not fill the audit", async (context) => {
  const { api, eve, bob } = await start(context);
  const [calls, startMs] = [denialLimits.burst * 1.5, performance.now()];
  for (let count = 0; count < calls; count++) await assert.rejects(eve.client(NodeService).drainNode({}));
  await waitFor(
    "all denials",
    () => api.telemetry.value(grpcServerRejected, { "blixard.grpc.rejection_reason": "auth" }) === calls,
  );
  const denials = (caller: string): number =>
    api.telemetry.logs.filter(
      ({ attributes }) =>
        attributes["blixard.audit.caller"] === caller && attributes["blixard.audit.outcome"] === "denied",
    ).length;
  assert.ok(
    denials("user eve") <= denialLimits.burst + (denialLimits.perSecond * (performance.now() - startMs)) / 1000,
  );
  await bob.fail("project delete shop");
  await waitFor("the denial of another user", () => denials("user bob") > 0);
});

test("a viewer cannot push out the traces of others, with spans, with calls, or by joining them", async (context) => {
  const [telemetry, resource] = [createMemoryTelemetry(), { attributes: { "service.name": "blixard" } }];
  const shared = { resource, samplingRatio: 0, now: Date.now };
  const { metrics } = telemetry;
  const history = createMemoryHistory({ clock: createSystemClock(), telemetry });
  const recorder = createRecorder({
    ...shared,
    ...history.spans,
    limits: { maximumSpans: 100 },
    exportSpan: () => undefined,
  });
  const policy = createContextPolicy({}, metrics);
  const tracing = createTracing({ ...shared, ...recorder, scope: createScope("0.1.0"), policy, metrics });
  const traces = { ...history.traces, ingest: recorder.ingest };
  const { eve, bob } = await start(context, { recording: { tracing, traces } });
  const inTrace = (traceId: string) => ({ headers: { traceparent: `00-${traceId}-${hex(8)}-01` } });
  const own = hex(16);
  await bob.client(VmService).createVm({ name: "web", spec: { image: "demo" } }, inTrace(own));
  const idsOf = async () => new Set((await readSpans(history, own)).map(({ spanId }) => spanId));
  await waitFor("the call's span", async () => (await readSpans(history, own)).some(({ kind }) => kind === "server"));
  const before = await idsOf();

  for (const traceId of [...Array.from({ length: 30 }, () => hex(16)), ...Array.from({ length: 11 }, () => own)]) {
    const now = BigInt(Date.now()) * 1_000_000n;
    const span = () => ({ traceId, spanId: hex(8), name: "flood", startTimeUnixNano: now, endTimeUnixNano: now });
    await eve.client(TelemetryService).recordSpans({ spans: Array.from({ length: traceId === own ? 200 : 8 }, span) });
  }
  for (const traceId of Array.from({ length: 30 }, () => hex(16))) {
    await Promise.all([1, 2, 3, 4, 5].map(() => eve.client(VmService).listVms({}, inTrace(traceId))));
  }
  assert.ok((await history.traces.read(own, { guests: [], withCopies: false })).droppedSpans > 200);
  assert.ok((await idsOf()).isSupersetOf(before));
});

test("the output of commands and logs slows down while others call the node", async (context) => {
  const piece = Buffer.alloc(2 ** 16);
  const pieces = (guestTrafficLimits.projectBytesPerSecond / piece.length) * 0.5;
  /** Somebody else calls when the flood has begun. From then on, it needs half a second at its project's rate. */
  async function* flood(): AsyncGenerator<Buffer> {
    for (let count = 0; count < 32; count++) yield piece;
    await eve.client(VmService).listVms({});
    const startMs = performance.now();
    for (let count = 0; count < pieces; count++) yield piece;
    durationsMs.push(performance.now() - startMs);
  }
  const durationsMs: number[] = [];
  const process = () => ({
    ...{
      id: "1",
      stdin: new PassThrough(),
      stderr: Readable.from([]),
      stdout: Readable.from(flood(), { highWaterMark: 1 }),
    },
    ...{ exit: Promise.resolve({ kind: "exited", code: 0 } as const), kill() {}, resize() {}, [Symbol.dispose]() {} },
  });
  async function* readLog() {
    for await (const data of flood()) yield { data, skippedBytes: 0 };
  }
  const { api, eve, bob } = await start(context, {
    guests: { ...noGuests, runCommand: async () => process() },
    machines: { ...noMachines, readLog },
  });
  await runningWeb({ api, client: bob.client });
  const command = { vm: "web", command: { arguments: ["yes"] } };
  await bob.client(GuestService).runCommand(command);
  const requests = Readable.from([{ message: { case: "start", value: command } }]);
  await Array.fromAsync(bob.client(GuestService).exec(requests));
  await Array.fromAsync(bob.client(VmService).readVmLog({ vm: "web" }));
  assert.deepEqual(
    durationsMs.map((ms) => ms > 400),
    [true, true, true],
    String(durationsMs),
  );
});
