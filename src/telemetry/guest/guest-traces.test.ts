import assert from "node:assert/strict";
import { test } from "node:test";
import { createTraceSearch, type TraceQuery } from "#model/telemetry/trace-search.ts";
import { aGuestSpan, type GuestSpanOptions, runSteps, tracesRequest } from "#test/support/guest-requests.ts";
import type { GuestCause } from "../guest-port.ts";
import { createGuestTraces, type GuestTraces } from "./guest-traces.ts";
import { stampRequest } from "./stamp-request.ts";

const TRACE = "a".repeat(32);
const create = (now = Date.now) =>
  createGuestTraces({ now }, { end: () => undefined }, { totalBytes: 30_000, vmBytes: 20_000, firstBytes: 1_000 });

function openVm(traces: GuestTraces, vmName: string, project = "shop", causes: readonly GuestCause[] = []) {
  const keeper = traces.open({ vmId: `id-${vmName}`, vmName, project });
  const stamp = {
    attributes: {},
    instance: vmName,
    serviceName: String,
    nowMs: Date.now(),
    causes,
    admitSeries: () => true,
  };
  return (...spans: GuestSpanOptions[]) =>
    keeper.keep(runSteps(stampRequest("traces", tracesRequest(spans.map(aGuestSpan)), stamp)).result);
}

const namesOf = async (traces: GuestTraces, traceId: string, projects?: string[]) =>
  (await traces.read(traceId, projects)).spans.map(({ name }) => name);

async function search(traces: GuestTraces, given: Partial<TraceQuery>) {
  const query = {
    projects: undefined,
    vmId: "",
    text: "",
    onlyFailed: false,
    minimumDurationMs: 0,
    withoutGuests: false,
    withoutNodes: false,
    limit: 200,
    ...given,
  };
  const found = createTraceSearch(query);
  await traces.search(query, found);
  return found.results().map(({ name, vmName, spans }) => `${vmName} ${name} ${spans}`);
}

test("a guest cannot put spans into what another project sees", async () => {
  const traces = create();
  openVm(traces, "web")({ name: "own", traceId: TRACE });
  openVm(traces, "evil", "other")({ name: "foreign", traceId: TRACE });
  assert.deepEqual(await namesOf(traces, TRACE, ["shop"]), ["own"]);
  assert.deepEqual(await search(traces, { projects: ["shop"] }), ["web own 1"]);
  assert.deepEqual((await search(traces, {})).toSorted(), ["evil foreign 1", "web own 1"]);
});

test("a VM that sends without end displaces only its own spans, and not those of its boot", async () => {
  const traces = create();
  const quiet = openVm(traces, "quiet");
  for (let count = 0; count < 10; count++) quiet({ name: "quiet", traceId: TRACE });
  const floods = ["one", "two"].map((name) => openVm(traces, name));
  for (const flood of floods) flood({ name: "boot", traceId: TRACE });
  for (let count = 0; count < 500; count++) for (const flood of floods) flood({ name: `flood ${count}` });
  assert.deepEqual(await namesOf(traces, TRACE), [...Array.from({ length: 10 }, () => "quiet"), "boot", "boot"]);
  const kept = await search(traces, { text: "FLOOD" });
  assert.ok(kept.length < 100 && kept.includes("one flood 499 1") && !kept.includes("one flood 250 1"));
});

test("the trace of a boot has the traces that began during it", async () => {
  const traces = create();
  const context = { traceId: TRACE, spanId: "b".repeat(16), sampled: true };
  const send = openVm(traces, "web", "shop", [{ relation: "boot", context, startTimeMs: 0, endTimeMs: 2000 }]);
  const traceId = "c".repeat(32);
  send({ name: "query", traceId, parentSpanId: "d".repeat(16), startTimeMs: 1001 });
  send({ name: "migrate", traceId, spanId: "d".repeat(16), startTimeMs: 1000 }, { name: "later", startTimeMs: 3000 });
  assert.deepEqual(await namesOf(traces, TRACE), ["query", "migrate"]);
  assert.deepEqual(await search(traces, { text: "query" }), ["web migrate 2"]);
});

test("a guest whose clock is ahead does not keep its traces at the top of the search", async () => {
  let nowMs = Date.now();
  const traces = create(() => nowMs);
  openVm(traces, "fast")({ name: "first", traceId: TRACE, startTimeMs: nowMs + 3_600_000 });
  nowMs += 5_000;
  openVm(traces, "web")({ name: "second", startTimeMs: nowMs - 2_000 });
  assert.deepEqual(await search(traces, {}), ["web second 1", "fast first 1"]);
});

test("control characters in spans are replaced, and long values are cut", async () => {
  const traces = create();
  const text = "\u001B[2J\u009B\u202E\r";
  openVm(traces, "web")({ traceId: TRACE, name: text, attributes: { [text]: text, long: "x".repeat(5000) } });
  const [span] = (await traces.read(TRACE, undefined)).spans;
  const shown = "\uFFFD[2J\uFFFD\uFFFD\uFFFD";
  assert.deepEqual(
    [span?.name, span?.attributes[shown], String(span?.attributes["long"]).length],
    [shown, shown, 1024],
  );
});

test("a project with many guests displaces only its own spans", async () => {
  const traces = create();
  const quiet = openVm(traces, "quiet", "blog");
  for (let count = 0; count < 10; count++) quiet({ name: "quiet", traceId: TRACE });
  for (let vm = 0; vm < 100; vm++) {
    const send = openVm(traces, `flood-${vm}`);
    for (let count = 0; count < 5; count++) send({ name: "flood" });
  }
  assert.equal((await namesOf(traces, TRACE, ["blog"])).length, 10);
});
