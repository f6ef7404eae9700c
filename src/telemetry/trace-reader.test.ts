import assert from "node:assert/strict";
import { test } from "node:test";
import { CLIENT_SERVICE_NAME } from "#model/telemetry/recorded-span.ts";
import type { TraceQuery } from "#model/telemetry/trace-search.ts";
import { aGuestSpan, runSteps, tracesRequest } from "#test/support/guest-requests.ts";
import { buildSpan } from "#test/support/spans.ts";
import { createGuestTraces } from "./guest/guest-traces.ts";
import { stampRequest } from "./guest/stamp-request.ts";
import { createRecorder } from "./recorder/recorder.ts";
import { createTraceReader } from "./trace-reader.ts";

const recorder = createRecorder({
  resource: { attributes: { "service.name": "blixard" } },
  samplingRatio: 0,
  slowThresholdsMs: {},
  exportSpan: () => undefined,
  now: Date.now,
});
const guests = createGuestTraces(Date, { end: () => undefined });

/** The command calls the node, which does something with a VM. */
function recordCommand(digit: string, command: string, call: string): void {
  const client = { resource: { attributes: { "service.name": CLIENT_SERVICE_NAME } } };
  const project = { "blixard.project.name": "shop" };
  const chain = [
    { name: command, ...client },
    { name: call, ...client },
    { name: call, attributes: { ...project, "blixard.vm.name": "web" } },
    { name: "vm.admit", attributes: { ...project, "blixard.vm.id": "id-web" } },
    { name: "vm.start", attributes: { ...project, "blixard.vm.id": "id-web", "blixard.vm.name": "web" } },
  ];
  for (const [index, span] of chain.entries()) {
    const ids = { traceId: digit.repeat(32), spanId: `${index + 1}`, parentSpanId: `${index}` };
    recorder.record(buildSpan({ ...span, ...ids, startUnixNano: BigInt(`${digit}${index}000000`) }), false);
  }
}

recordCommand("1", "blixard vm create", "ImageService/ListImages");
recordCommand("2", "blixard ui", "VmService/StopVm");
const stamp = { attributes: {}, instance: "", serviceName: String, causes: [], admitSeries: () => true };
guests
  .open({ vmId: "id-web", vmName: "web", project: "shop" })
  .keep(
    runSteps(stampRequest("traces", tracesRequest([aGuestSpan({ name: "GET /" })]), { ...stamp, nowMs: Date.now() }))
      .result,
  );

async function search(given: Partial<TraceQuery>): Promise<readonly string[]> {
  const found = await createTraceReader(recorder, guests).search({
    projects: undefined,
    vmId: "",
    text: "",
    onlyFailed: false,
    minimumDurationMs: 0,
    limit: 10,
    withoutGuests: false,
    withoutNodes: false,
    ...given,
  });
  return found.map(({ name, vmName }) => `${name} of ${vmName}`).toSorted();
}

test("a trace has the name of its command, and is also found by its calls", async () => {
  assert.deepEqual(await search({ text: "vm create" }), ["blixard vm create of web"]);
  assert.deepEqual(await search({ text: "ListImages" }), ["blixard vm create of web"]);
});

test("the requests of a busy program need not hide the commands", async () => {
  assert.deepEqual(await search({ withoutGuests: true }), ["VmService/StopVm of web", "blixard vm create of web"]);
  assert.deepEqual(await search({ withoutNodes: true }), ["GET / of web"]);
});
