/**
 * What real guests leave in the backends: traces in Jaeger, exemplars in Prometheus, logs in VictoriaLogs, all through
 * the shipped configuration of the Collector.
 */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { VmView } from "#test/stack/support/cluster.ts";
import { assertSameTrace, assertWhole, linksOf } from "#test/stack/support/compare-traces.ts";
import { Scenario } from "#test/stack/support/scenario.ts";
import { Stack } from "#test/stack/support/stack.ts";
import type { LogFields } from "#test/stack/support/victorialogs-api.ts";
import type { ReceivedSpan } from "#test/support/otlp-collect.ts";
import { waitFor } from "#test/support/wait-for.ts";

let stack: Stack;
let scenario: Scenario;
let creationTraceId: string;

before(async () => {
  stack = await Stack.start();
  scenario = new Scenario(stack.cluster);
});

after(() => stack?.[Symbol.asyncDispose]());

async function sameInJaeger(vm: string, operation: string): Promise<readonly ReceivedSpan[]> {
  return assertSameTrace(await stack.cluster.trace(vm, operation), stack.jaeger);
}

test("Jaeger has the whole trace of `vm create`, from the command to the ready guest", async () => {
  const web = await scenario.create();
  const spans = await sameInJaeger("web", "create");
  creationTraceId = spans[0]?.traceId ?? "";
  const services = (name: string): Set<unknown> =>
    new Set(spans.filter((span) => span.name === name).map(({ resource }) => resource["service.name"]));
  for (const [name, ...expected] of [
    ["blixard vm create", "blixard-cli"],
    ["blixard.v1.VmService/CreateVm", "blixard-cli", "blixard"], // from both of its ends
    ["vm.admit", "blixard"],
    ["txn vms", "blixard"],
    ["vm.place", "blixard"],
    ["vm.start", "blixard"],
    ["image.materialize", "blixard"],
    ["guardian.spawn", "blixard"],
    ["qemu.spawn", "blixard"],
    ["guest.boot", "blixard-guest"],
    ["guest.kernel", "blixard-guest"],
    ["guest.init", "blixard-guest"],
    ["guest.ready", "blixard-guest"],
  ] as const) {
    assert.deepEqual(services(name), new Set(expected), name);
  }
  const guest = spans.find(({ name }) => name === "guest.boot");
  assert.equal(guest?.resource["host.id"], web.id, "a guest is a host of its own");
  assert.deepEqual(failuresOf(spans), []);
});

test("Jaeger has one trace for each operation on a VM", async () => {
  const traceIds = new Set([creationTraceId]);
  for (const verb of ["stop", "start", "restart"] as const) {
    await scenario.operate(verb);
    const spans = await sameInJaeger("web", "latest");
    const root = spans.find(({ parentSpanId }) => parentSpanId === "");
    assert.equal(root?.name, `blixard vm ${verb}`);
    traceIds.add(root.traceId);
  }
  assert.equal(traceIds.size, 4);
});

test("Jaeger shows which step of a failed creation failed, and why", async () => {
  const { exitCode } = await scenario.fail();
  assert.notEqual(exitCode, 0);
  const spans = await sameInJaeger("late", "create");
  const failures = new Map(failuresOf(spans));
  assert.deepEqual(new Set(failures.keys()), new Set(["blixard vm create", "vm.start"]));
  assert.match(failures.get("vm.start") ?? "", /boot_timeout/);
});

/** Name and message of the spans whose status is an error. */
function failuresOf(spans: readonly ReceivedSpan[]): readonly (readonly [string, string])[] {
  return spans.flatMap(({ name, message: { status } }) =>
    status?.code === 2 ? [[name, status.message] as const] : [],
  );
}

test("Jaeger's search lists every service with spans", async () => {
  const services = new Set(await stack.jaeger.services());
  for (const service of ["blixard", "blixard-cli", "blixard-guest"]) assert.ok(services.has(service), service);
});

test("Jaeger has the trace of every exemplar in Prometheus", async () => {
  const traceIds = await waitFor("an exemplar of the creation", async () => {
    const found = await stack.prometheus.exemplars('{__name__=~"blixard_.+"}');
    const ids = new Set(found.flatMap(({ exemplars }) => exemplars.map(({ labels }) => labels["trace_id"] ?? "")));
    return ids.has(creationTraceId) ? ids : undefined;
  });
  for (const traceId of traceIds) {
    await waitFor(`trace ${traceId} of an exemplar`, () => stack.jaeger.trace(traceId));
  }
});

test("VictoriaLogs has every log line of the node once, with the IDs of its span in Jaeger", async () => {
  const { any: node } = stack.cluster;
  const received = await waitFor("all lines", async () => {
    const records = await stack.logs.records('"service.name":=blixard');
    const lines = records.filter((record) => !isExceptionOfSpan(record) && !(ABOUT_EXPORT in record)).map(lineOfRecord);
    return lines.length >= linesOf(node.output).length ? lines : undefined;
  });
  assert.deepEqual(inOrder(received), inOrder(linesOf(node.output)));
  const ofCreation = received.filter(({ traceId }) => traceId === creationTraceId);
  assert.ok(ofCreation.some(({ message }) => message.startsWith("VM web is running")));
  const spanIds = new Set((await stack.jaeger.trace(creationTraceId))?.map(({ spanId }) => spanId));
  for (const { spanId = "", message } of ofCreation) assert.ok(spanIds.has(spanId), message);
});

interface LogLine {
  readonly time: string;
  readonly level: string;
  readonly message: string;
  readonly traceId: string | undefined;
  readonly spanId: string | undefined;
}

/** What the node reports about a destination. Most of it is not exported, because the export may be what fails. */
const ABOUT_EXPORT = "blixard.telemetry.destination";

/** Log of a node that writes JSON. */
function linesOf(output: string): readonly LogLine[] {
  return output
    .split("\n")
    .filter((line) => line.startsWith("{"))
    .map((line) => JSON.parse(line) as Omit<LogLine, "traceId" | "spanId"> & { trace_id?: string; span_id?: string })
    .filter((line) => !(ABOUT_EXPORT in line))
    .map(({ time, level, message, trace_id: traceId, span_id: spanId }) => ({ time, level, message, traceId, spanId }));
}

/** An error that ended a span is also exported as a log record. The node does not write it to its own log. */
function isExceptionOfSpan(record: LogFields): boolean {
  return /\bexception$/.test(record["event_name"] ?? "");
}

function lineOfRecord(record: LogFields): LogLine {
  return {
    time: new Date(record["_time"] ?? "").toISOString(),
    level: record["severity_text"]?.toLowerCase() ?? "",
    message: record["_msg"] ?? "",
    traceId: record["trace_id"],
    spanId: record["span_id"],
  };
}

function inOrder(lines: readonly LogLine[]): readonly LogLine[] {
  return lines.toSorted((left, right) => (JSON.stringify(left) < JSON.stringify(right) ? -1 : 1));
}

test("a restart by policy has its own trace, which is linked to the creation of the VM", async () => {
  const web = await scenario.crash();
  const spans = await recoveryOf(web, (root) => root.attributes["blixard.vm.state_reason"] !== "adopted");
  const names = new Set(spans.map(({ name }) => name));
  for (const name of ["vm.start", "qemu.spawn", "guest.boot", "guest.ready"]) assert.ok(names.has(name), name);
});

test("a guest that the next daemon adopts has a trace that is linked to the creation of its VM", async () => {
  const web = await scenario.loseDaemon();
  await recoveryOf(web, (root) => root.attributes["blixard.vm.state_reason"] === "adopted");
});

/** An automatic trace of this VM. Its root has a link to the VM's creation. */
async function recoveryOf(vm: VmView, isIt: (root: ReceivedSpan) => boolean): Promise<readonly ReceivedSpan[]> {
  const root = await waitFor("the trace of a recovery", async () => {
    const spans = await stack.jaeger.find({ service: "blixard", operation: "vm.recover" });
    return spans.find((span) => {
      return span.name === "vm.recover" && span.attributes["blixard.vm.id"] === vm.id && isIt(span);
    });
  });
  assert.equal(root.parentSpanId, "");
  assert.deepEqual(
    linksOf(root.message).map(({ traceId, relation }) => ({ traceId, relation })),
    [{ traceId: creationTraceId, relation: "origin" }],
  );
  const spans = (await stack.jaeger.trace(root.traceId)) ?? [];
  assertWhole(spans);
  return spans;
}

test("a command continues the trace of its caller", async () => {
  const { traceId, parentSpanId } = await scenario.delete();
  const spans = await waitFor("the whole deletion", async () => {
    const spans = await stack.jaeger.trace(traceId);
    return spans?.some(({ name }) => name === "vm.delete") === true &&
      spans.some(({ name }) => name === "blixard vm delete")
      ? spans
      : undefined;
  });
  assertWhole(spans, parentSpanId);
  assert.equal(spans.find((span) => span.parentSpanId === parentSpanId)?.name, "blixard vm delete");
});
