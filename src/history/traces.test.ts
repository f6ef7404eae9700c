import assert from "node:assert/strict";
import { describe, test } from "node:test";
import fc from "fast-check";
import { CHECK_USER_AGENT } from "#model/network/network.ts";
import { CLIENT_SERVICE_NAME, type RecordedSpan } from "#model/telemetry/recorded-span.ts";
import { durationOf, type TraceQuery } from "#model/telemetry/trace-search.ts";
import { EDGE_SERVICE_NAME } from "#telemetry/span-keeper.ts";
import { aGuestSpan, type GuestSpanOptions, tracesRequest } from "#test/support/guest-requests.ts";
import { aVm, FAILED, newTraceId, openHistoryBench, SEALING_MS } from "#test/support/history-bench.ts";
import { readSpans } from "#test/support/memory-history.ts";
import { buildSpan } from "#test/support/spans.ts";
import { DayFile } from "./traces/day-file.ts";
import { answerLimits } from "./traces/read-trace.ts";
import { CUT_MARK } from "#model/telemetry/recorded-span.ts";
import { ingestLimits } from "#telemetry/recorder/ingest.ts";
import { encodeRequests } from "./write-queue.ts";

const TRACE = "a".repeat(32);
const web = aVm("web");
const OF_CLUSTER = { holder: "cluster", isExported: false };
const ofShop = { "blixard.project.name": "shop" };

test("a search finds a request by its path, and by attributes of any type, also of its VM", async (context) => {
  const bench = openHistoryBench(context);
  const [traceId, path] = [newTraceId(), { "http.target": "/orders/4711?key=hunter2" }];
  const attributes = { "order.items": 3, "order.paid": true, "order.id": "A-4711" };
  const vm = aVm("web-1", "shop", "web");
  bench.send(vm, [
    { traceId, name: "HTTP GET", attributes: path },
    { name: "GET /cart/{id}", attributes: { "url.path": "/cart/7" } },
  ]);
  for (const request of encodeRequests([buildSpan({ traceId, parentSpanId: "a".repeat(16), attributes })]).requests)
    bench.history.spans.keepOfVm({ vm, request });
  await bench.pass(SEALING_MS);
  const namesOf = async (query: Parameters<typeof bench.list>[0]) => (await bench.list(query)).map(({ name }) => name);
  const wanted = { "order.items": "3", "order.paid": "true", "blixard.group.version": "1" };
  assert.deepEqual(await namesOf({ attributes: wanted }), ["GET /orders/4711"]);
  assert.deepEqual(await namesOf({ text: "/CART/7" }), ["GET /cart/{id}"]);
  for (const query of [
    { text: "hunter2" },
    { attributes: { "order.items": "4" } },
    { attributes: { ...wanted, ...path } },
  ])
    assert.deepEqual(await namesOf(query), []);
});

describe("a trace", () => {
  test("is whole at once, after it was sealed, after a restart, and over midnight", async (context) => {
    const bench = openHistoryBench(context);
    const attributes = { text: "ü", count: 3, share: 0.5, flag: true, list: ["a", "b"] };
    const links = [
      { traceId: newTraceId(), spanId: "b".repeat(16), attributes: { "blixard.link.relation": "origin" } },
    ];
    const status = { code: "error", message: "broken" } as const;
    const own = buildSpan({ traceId: TRACE, name: "vm.start", startUnixNano: 1_234_567n, attributes, links, status });
    bench.history.spans.keepSpan(own, OF_CLUSTER);
    const expected = ["vm.start"];
    for (const step of [
      () => bench.pass(1),
      () => bench.pass(SEALING_MS),
      () => bench.restart(),
      () => bench.pass(86_400_000),
    ]) {
      expected.push(`request ${expected.length}`);
      bench.send(web, [{ traceId: TRACE, name: expected.at(-1) ?? "" }]);
      assert.deepEqual(await bench.namesOf(TRACE), expected);
      await step();
      assert.deepEqual(await bench.namesOf(TRACE), expected);
    }
    const [first] = await readSpans(bench.history, TRACE);
    assert.deepEqual(first, { ...own, attributes: { ...attributes, list: '["a","b"]' }, scope: { name: "" } });
    assert.partialDeepStrictEqual(await bench.list(), [{ traceId: TRACE, spans: 4, vmName: "web" }]);
  });

  test("has nothing that the guest of another project has put into it", async (context) => {
    const bench = openHistoryBench(context);
    bench.send(web, [{ name: "own", traceId: TRACE }]);
    bench.send(aVm("evil", "other"), [{ name: "foreign", traceId: TRACE, attributes: { ...ofShop, ...FAILED } }]);
    assert.deepEqual(await bench.namesOf(TRACE, ["shop"]), ["own"]);
    for (const text of ["", TRACE, "aaaaaaaa"]) {
      const listed = await bench.list({ projects: ["shop"], text });
      assert.deepEqual(
        listed.map(({ name, spans, isFailed }) => [name, spans, isFailed]),
        [["own", 1, false]],
      );
    }
    assert.deepEqual(await bench.list({ projects: ["shop"], text: "foreign" }), []);
    assert.deepEqual((await bench.list()).map(({ name }) => name).toSorted(), ["foreign", "own"]);
  });

  test("is listed by its outermost span, although a guest's clock is behind", async (context) => {
    const bench = openHistoryBench(context);
    const nowMs = bench.clock.now();
    const parentSpanId = "c".repeat(16);
    async function listedOf(ofEdge: GuestSpanOptions, ofGuest: GuestSpanOptions): Promise<string[]> {
      const traceId = newTraceId();
      const edge = aGuestSpan({ traceId, name: "edge", startTimeMs: nowMs - 100, durationMs: 20, ...ofEdge });
      const bytes = tracesRequest([edge], { "service.name": EDGE_SERVICE_NAME });
      bench.send(web, [{ traceId, name: "guest", startTimeMs: nowMs - 900, durationMs: 10, ...ofGuest }]);
      await bench.pass(SEALING_MS);
      bench.history.spans.keepOfVm({ vm: web, request: { bytes, items: 1 } });
      const listed = await bench.list({ text: traceId });
      return listed.map((trace) => `${trace.name} ${durationOf(trace)}`);
    }
    assert.deepEqual(await listedOf({}, { parentSpanId }), ["edge 20"]);
    assert.deepEqual(await listedOf({ parentSpanId }, { parentSpanId }), ["edge 20"], "the client has the root");
    assert.deepEqual(await listedOf({}, {}), ["edge 20"], "they are the halves of a request");
    assert.deepEqual(await listedOf({ parentSpanId }, { durationMs: 850 }), ["guest 850"]);
    assert.deepEqual(await listedOf({ parentSpanId }, { parentSpanId, durationMs: 850 }), ["guest 850"]);
  });

  test("of a boot has the traces that began during it", async (context) => {
    const bench = openHistoryBench(context);
    const links = [{ traceId: TRACE, spanId: "b".repeat(16), attributes: { "blixard.link.relation": "boot" } }];
    const migration = buildSpan({ name: "migrate", links, startUnixNano: 1n });
    for (const span of [
      buildSpan({ name: "query", traceId: migration.traceId }),
      migration,
      buildSpan({ name: "later" }),
    ]) {
      for (const request of encodeRequests([span]).requests) bench.history.spans.keepOfVm({ vm: web, request });
      await bench.pass(SEALING_MS);
    }
    assert.deepEqual(await bench.namesOf(TRACE), ["migrate", "query"]);
  });

  test("shows the exceptions of a guest, without control characters and without endless values", async (context) => {
    const bench = openHistoryBench(context);
    const [text, shown] = ["\u001B[2J\u009B\u202E\r", "\uFFFD[2J\uFFFD\uFFFD\uFFFD"];
    const stack = { "exception.stacktrace": `Traceback${"x".repeat(50_000)}KeyError: price` };
    const events = [{ name: "exception", timeUnixNano: 1n, attributes: stack }];
    const sent = buildSpan({
      traceId: TRACE,
      name: text,
      attributes: { [text]: text, long: "x".repeat(5000) },
      events,
    });
    for (const request of encodeRequests([sent]).requests) bench.history.spans.keepOfVm({ vm: web, request });
    const [span = assert.fail()] = await readSpans(bench.history, TRACE);
    assert.deepEqual([span.name, span.attributes[shown], String(span.attributes["long"]).length], [shown, shown, 1024]);
    assert.match(
      String(span.events[0]?.attributes["exception.stacktrace"]),
      /^Tracebackx{4087}\n…\nx{4081}KeyError: price$/,
    );
    assert.equal((await bench.list())[0]?.name, shown);
  });

  test("keeps a span of any size with its status and its exception, and marks the values that it has cut", async (context) => {
    const bench = openHistoryBench(context);
    const { attributes: count, valueLength } = ingestLimits;
    const huge = "ä".repeat(150_000);
    const many = (length: number, value: string) =>
      Object.fromEntries(Array.from({ length }, (_, index) => [`key.${index}`, value]));
    const spans = {
      "at the limit": many(count, "x".repeat(valueLength)),
      "beyond it": many(count + 1, "x".repeat(valueLength + 1)),
      "a huge value": { "key.0": huge, after: "short" },
      "a huge list": { "key.0": Array.from({ length: 30_000 }, () => "0123456789") },
      "many values": many(300, "x".repeat(3_000)),
    };
    const events = [
      { name: "exception", timeUnixNano: 1n, attributes: { "exception.stacktrace": `Traceback${huge}KeyError` } },
    ];
    for (const [name, attributes] of Object.entries(spans)) {
      const [traceId, status] = [newTraceId(), { code: "error", message: "it failed" }] as const;
      const isSmall = name === "at the limit" || name === "beyond it";
      const sent = buildSpan({ traceId, name, attributes, status, events: isSmall ? [] : events });
      for (const request of encodeRequests([sent]).requests) bench.history.spans.keepOfVm({ vm: web, request });
      const [span = assert.fail(name)] = await readSpans(bench.history, traceId);
      assert.deepEqual([span.spanId, span.name, span.status], [sent.spanId, name, status]);
      const value = String(span.attributes["key.0"]);
      assert.deepEqual([value.length, value.endsWith(CUT_MARK)], [valueLength, name !== "at the limit"], name);
      assert.equal(span.attributes["after"], name === "a huge value" ? "short" : undefined);
      if (isSmall) assert.equal(Object.keys(span.attributes).filter((key) => key.startsWith("key.")).length, count);
      else assert.match(String(span.events[0]?.attributes["exception.stacktrace"]), /^Tracebackä+.?\n…\n.?ä+KeyError$/);
    }
  });

  test("fits into an answer, in which a VM that floods it leaves room for the others", async (context) => {
    const bench = openHistoryBench(context);
    bench.send(
      aVm("flood"),
      Array.from({ length: 3000 }, () => ({ name: "flood", traceId: TRACE })),
    );
    bench.send(web, [{ name: "own", traceId: TRACE }]);
    const large = () => buildSpan({ traceId: TRACE, attributes: { text: "x".repeat(100_000) } });
    for (let count = 0; count < 40; count++) bench.history.spans.keepSpan(large(), OF_CLUSTER);
    const { spans, droppedSpans } = await bench.history.traces.read(TRACE, { guests: undefined, withCopies: true });
    const counts = Map.groupBy(spans, ({ span }) => span.name)
      .entries()
      .map(([name, own]) => [name, own.length]);
    assert.deepEqual(Object.fromEntries(counts), { test: 11, flood: answerLimits.spans / 2, own: 1 });
    assert.equal(spans.length + droppedSpans, 3041);
  });

  test("that is too large keeps its root, and its failures with their ancestors", async (context) => {
    const bench = openHistoryBench(context);
    const [root, parent] = ["a".repeat(16), "b".repeat(16)];
    const needed = [
      { name: "error", parentSpanId: parent, hasError: true },
      { name: "status", parentSpanId: root, attributes: { "http.response.status_code": "500" } },
      { name: "parent", spanId: parent, parentSpanId: root },
      { name: "root", spanId: root },
    ];
    const short = Array.from({ length: 2500 }, () => ({ name: "short", parentSpanId: root }));
    bench.send(
      web,
      [...short, ...needed].map((span) => ({ ...span, traceId: TRACE })),
    );
    const { spans, droppedSpans } = await bench.history.traces.read(TRACE, { guests: undefined, withCopies: true });
    const names = spans.map(({ span }) => span.name).filter((name) => name !== "short");
    assert.deepEqual([names, spans.length, droppedSpans], [needed.map(({ name }) => name), answerLimits.spans, 504]);
  });

  test("of the edge is listed and found by the path of its request", async (context) => {
    const bench = openHistoryBench(context);
    const span = aGuestSpan({ startTimeMs: bench.clock.now() - 100, attributes: { "url.path": "/customers" } });
    const bytes = tracesRequest([span], { "service.name": EDGE_SERVICE_NAME });
    bench.history.spans.keepOfVm({ vm: web, request: { bytes, items: 1 } });
    assert.equal((await bench.list({ text: "customers" }))[0]?.name, "GET /customers");
  });

  test("has each copy once, however often it was collected, and only for those who ask", async (context) => {
    const bench = openHistoryBench(context);
    const { traces } = bench.history;
    const copyOf = (name: string) => ({
      span: buildSpan({ traceId: TRACE, name, attributes: { ...ofShop, "blixard.vm.id": "id-web" } }),
      isOfApplication: false,
      copiedFrom: "node-2",
    });
    const [first, second] = [copyOf("vm.place"), copyOf("vm.start")];
    for (const spans of [[first], [first, second], [first, second]]) await traces.keepCopies("shop", spans, false);
    const { spans } = await traces.read(TRACE, { guests: [], withCopies: true });
    assert.deepEqual(
      spans.map(({ copiedFrom }) => copiedFrom),
      ["node-2", "node-2"],
    );
    assert.deepEqual((await traces.read(TRACE, { guests: [], withCopies: false })).spans, []);
    const scope = { projects: undefined, vmId: "", group: "", withoutGuests: false, withoutNodes: false };
    const found = await traces.summarize([TRACE], scope);
    assert.deepEqual([found.traces, found.copies.map((copy) => copy.spans)], [[], [2]]);
  });
});

describe("a list of traces", () => {
  /** The command calls the node, which does something with a VM. */
  function commandSpans(digit: string, command: string, call: string): RecordedSpan[] {
    const client = { resource: { attributes: { "service.name": CLIENT_SERVICE_NAME } } };
    const chain = [
      { name: command, ...client },
      { name: call, ...client },
      { name: call, attributes: { ...ofShop, "blixard.vm.name": "web" } },
      { name: "vm.admit", attributes: { ...ofShop, "blixard.vm.id": "id-web" } },
      { name: "vm.start", attributes: { ...ofShop, "blixard.vm.id": "id-web", "blixard.vm.name": "web" } },
    ];
    return chain.map((span, index) => {
      const ids = { traceId: digit.repeat(32), spanId: `${index + 1}`.repeat(16), parentSpanId: `${index}`.repeat(16) };
      return buildSpan({ ...span, ...ids, startUnixNano: BigInt(`${digit}${index}000000`) });
    });
  }

  test("calls a trace after its command, finds it by its calls, and leaves out calls that only read", async (context) => {
    const bench = openHistoryBench(context);
    const spans = [
      ...commandSpans("1", "blixard vm create", "ImageService/ListImages"),
      ...commandSpans("2", "blixard ui", "VmService/StopVm"),
      ...commandSpans("3", "blixard vm get", "VmService/GetVm").slice(0, 3),
    ];
    for (const span of spans.toReversed()) {
      bench.history.spans.keepSpan(span, { holder: "user bob", isExported: true });
      await bench.pass(SEALING_MS / 3);
    }
    bench.send(web, [{ name: "GET /" }]);
    const names = async (query: Partial<TraceQuery>) =>
      (await bench.list(query)).map(({ name, vmName }) => `${name} of ${vmName}`);
    for (const text of ["vm create", "ListImages"])
      assert.deepEqual(await names({ text }), ["blixard vm create of web"]);
    assert.deepEqual(await names({ text: "vm create", projects: ["other"] }), []);
    assert.deepEqual(await names({ withoutGuests: true }), ["VmService/StopVm of web", "blixard vm create of web"]);
    assert.deepEqual(await names({ withoutNodes: true }), ["GET / of web"]);
  });

  test("hides a health check, also if its query was sealed before its request ended", async (context) => {
    const bench = openHistoryBench(context);
    bench.send(web, [{ traceId: TRACE, name: "SELECT 1", parentSpanId: "b".repeat(16) }]);
    await bench.pass(SEALING_MS);
    const checks = [
      { traceId: TRACE, attributes: { "user_agent.original": CHECK_USER_AGENT } },
      { attributes: { "url.path": "/health" } },
      { attributes: { "rpc.service": "grpc.health.v1.Health" } },
    ];
    const ofUser = { name: "of a user", attributes: { "url.path": "/health", "user_agent.original": "curl" } };
    bench.send(web, [...checks, ofUser], { checkPaths: ["/health"] });
    assert.deepEqual(
      (await bench.list()).map(({ name }) => name),
      ["of a user"],
    );
    assert.equal((await bench.list({ withChecks: true })).length, 4);
  });

  test("has the times of the node, whatever the clock of a guest says", async (context) => {
    const bench = openHistoryBench(context);
    const nowMs = bench.clock.now();
    bench.send(aVm("ahead"), [{ startTimeMs: nowMs + 3_600_000, durationMs: 11 }]);
    bench.send(aVm("behind"), [{ startTimeMs: nowMs - 60_020 }], { clockOffsetMs: -60_000 });
    assert.deepEqual(
      (await bench.list()).map(({ startTimeMs }) => startTimeMs - nowMs),
      [-10, -20],
    );
  });

  test("has exactly the first traces that match, however they are spread over blocks and days", async (context) => {
    const bench = openHistoryBench(context);
    const vms = [aVm("web-1", "shop", "web"), aVm("web-2", "shop", "web"), aVm("db"), aVm("web-9", "blog", "web")];
    const arbitrary = fc.record({
      vm: fc.constantFrom(...vms),
      route: fc.constantFrom("", "", "www", "api"),
      name: fc.constantFrom("GET /cart", "GET /pay"),
      isFailed: fc.nat(9).map((tenth) => tenth === 0),
    });
    const firstMs = bench.clock.now();
    const all = [];
    for (const [index, sent] of fc.sample(arbitrary, 900).entries()) {
      const durationMs = 1 + ((index * 617) % 1801);
      const trace = {
        ...sent,
        traceId: newTraceId(),
        durationMs,
        startTimeMs: bench.clock.now() - 2000 - (index % 30),
      };
      all.push(trace);
      bench.send(trace.vm, [{ ...trace, attributes: trace.isFailed ? FAILED : {} }]);
      if (trace.route !== "") {
        bench.send(trace.vm, [{ ...trace, attributes: { "blixard.route.name": trace.route } }], {
          service: EDGE_SERVICE_NAME,
        });
      }
      if (index % 30 === 29) await bench.pass(index % 300 === 149 ? 86_400_000 : SEALING_MS / 4);
    }
    const traces = all;
    const time = fc.option(fc.constantFrom(firstMs, ...traces.map(({ startTimeMs }) => startTimeMs)), {
      nil: undefined,
      freq: 2,
    });
    const queries = fc.record({
      projects: fc.constantFrom(undefined, ["shop"], ["blog"]),
      vmId: fc.constantFrom("", "", "id-web-2"),
      group: fc.constantFrom("", "web"),
      route: fc.constantFrom("", "api"),
      text: fc.constantFrom("", "", "/PAY"),
      onlyFailed: fc.boolean(),
      minimumDurationMs: fc.constantFrom(0, 1200),
      startTimeMs: time,
      endTimeMs: time,
      order: fc.constantFrom("newest" as const, "slowest" as const),
      limit: fc.constantFrom(1, 7, 40),
    });
    const listsExactly = fc.asyncProperty(queries, async (query) => {
      const expected = traces
        .filter(
          ({ vm }) =>
            query.projects?.some((project) => project === vm.project) !== false && ["", vm.vmId].includes(query.vmId),
        )
        .filter(({ vm, route }) => ["", vm.owner?.name].includes(query.group) && ["", route].includes(query.route))
        .filter(({ name, isFailed }) => (query.text === "" || name === "GET /pay") && (isFailed || !query.onlyFailed))
        .filter(({ durationMs }) => durationMs >= query.minimumDurationMs)
        .filter(
          ({ startTimeMs }) => startTimeMs >= (query.startTimeMs ?? 0) && startTimeMs < (query.endTimeMs ?? Infinity),
        )
        .sort((one, other) =>
          query.order === "newest" ? other.startTimeMs - one.startTimeMs : other.durationMs - one.durationMs,
        );
      const idsOf = (some: readonly { readonly traceId: string }[]) => some.map(({ traceId }) => traceId);
      assert.deepEqual(idsOf(await bench.list(query)), idsOf(expected.slice(0, query.limit)));
    });
    await fc.assert(listsExactly, { numRuns: 80 });
  });
});

test("a list of many operations unpacks their block as often as a list of one", async (context) => {
  const bench = openHistoryBench(context);
  const attributes = { ...ofShop, "blixard.vm.id": web.vmId };
  for (let index = 0; index < 50; index++)
    bench.history.spans.keepSpan(buildSpan({ traceId: newTraceId(), name: "vm.start", attributes }), OF_CLUSTER);
  await bench.pass(SEALING_MS);
  const reads = (["openHeads", "readEntries"] as const).map(
    (name) => context.mock.method(DayFile.prototype, name).mock,
  );
  async function readsOfList(limit: number): Promise<number[]> {
    for (const each of reads) each.resetCalls();
    assert.equal((await bench.list({ limit })).length, limit);
    return reads.map((each) => each.callCount());
  }
  assert.deepEqual(await readsOfList(50), await readsOfList(1));
});
