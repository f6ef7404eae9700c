import assert from "node:assert/strict";
import { test } from "node:test";
import { cliCommand, cliFetch, cliStart, rpcClient } from "#gen/telemetry/spans.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { parseTraceparent } from "#trace/w3c-trace-context.ts";
import { CommandTrace } from "./command-trace.ts";

const server = { transport: "tcp", address: "127.0.0.1", port: 7001 } as const;
const outcome = { exitCode: 0, processId: 1 };

test("without TRACEPARENT, a command begins a new trace without a sampling decision", () => {
  const trace = new CommandTrace("vm create", new FakeCliIo(), true);
  const headers = trace.startCall("x.Y/Z", server, "grpc").headers;
  assert.notEqual(parseTraceparent(headers["traceparent"] ?? ""), undefined);
  assert.equal(headers["blixard-sampling"], "defer");
  assert.equal(trace.finish(outcome).at(-1)?.parentSpanId, "");
});

test("the ID of a new trace contains the time, as X-Ray requires", () => {
  const io = new FakeCliIo();
  const { traceId } = new CommandTrace("vm create", io, true).context;
  assert.equal(Number.parseInt(traceId.slice(0, 8), 16), Math.floor(io.startTimeMs / 1_000));
  assert.match(traceId, /^[0-9a-f]{32}$/);
});

test("a malformed TRACEPARENT starts a new trace", () => {
  const trace = new CommandTrace("vm create", new FakeCliIo({ environment: { TRACEPARENT: "00-zz-zz-01" } }), true);
  assert.equal(trace.context.sampled, false);
  assert.match(trace.context.traceId, /^[0-9a-f]{32}$/);
});

test("a call ends once, by its first outcome; open calls end with the command", () => {
  const trace = new CommandTrace("vm create", new FakeCliIo(), true);
  const first = trace.startCall("x.Y/First", server, "grpc");
  trace.startCall("x.Y/Open", server, "grpc");
  first.end({ status: "NOT_FOUND", errorMessage: "no" });
  first.end({ status: "OK" });
  const [failed, left, own, ...none] = trace.finish({
    ...outcome,
    exitCode: 1,
    error: { code: "VM_NOT_FOUND", message: "no" },
  });
  assert.deepEqual(none, []);
  assert.equal(failed?.attributes["rpc.status_code"], "NOT_FOUND");
  assert.equal(failed?.errorMessage, "no");
  assert.equal(left?.attributes["rpc.status_code"], "CANCELLED");
  assert.equal(left?.errorMessage, undefined);
  assert.equal(own?.attributes["blixard.error.code"], "VM_NOT_FOUND");
  assert.ok([failed, left, own].every((span) => (span?.endTimeMs ?? 0) >= (span?.startTimeMs ?? 1)));
});

test("a command sends at most 256 spans, including its own", () => {
  const trace = new CommandTrace("vm create", new FakeCliIo(), true);
  for (let call = 0; call < 1_000; call++) trace.startCall("x.Y/Z", server, "grpc").end({ status: "OK" });
  const spans = trace.finish(outcome);
  assert.deepEqual([spans.length, spans.at(-1)?.attributes["blixard.cli.dropped_span_count"]], [256, 745]);
  assert.equal(spans.at(-1)?.name, "blixard vm create");
});

test("a call that fails after those stays", () => {
  const trace = new CommandTrace("apply", new FakeCliIo(), true);
  for (let call = 0; call < 300; call++) trace.startCall("x.Y/Z", server, "grpc").end({ status: "OK" });
  trace.startCall("x.Y/Last", server, "grpc").end({ status: "NOT_FOUND", errorMessage: "no" });
  const spans = trace.finish(outcome);
  assert.deepEqual([spans.length, spans.at(-2)?.name], [256, "x.Y/Last"]);
});

test("the trace shows the command's own start once, and how long it has fetched an image", () => {
  const io = new FakeCliIo();
  const trace = new CommandTrace("image import", io, true);
  trace.endStart();
  trace.endStart();
  trace.recordStep("cli.fetch", io.now());
  const spans = trace.finish(outcome);
  assert.deepEqual(
    spans.map(({ name }) => name),
    [cliStart.name, cliFetch.name, "blixard image import"],
  );
  assert.equal(spans[0]?.startTimeMs, io.startTimeMs);
});

test("spans match the registry: all required attributes, and no undeclared ones", () => {
  const trace = new CommandTrace("vm create", new FakeCliIo(), true);
  trace.setAttribute("blixard.vm.name", "web");
  trace.setAttribute("blixard.image.name", "demo");
  trace.setAttribute("blixard.operation.id", "op");
  trace.startCall("x.Y/Z", server, "grpc").end({ status: "UNAVAILABLE", errorMessage: "gone" });
  const error = { code: "NODE_UNREACHABLE", message: "gone" };
  const [call, own] = trace.finish({ ...outcome, exitCode: 3, error });
  for (const [span, declared] of [
    [call, rpcClient],
    [own, cliCommand],
  ] as const) {
    const given = Object.keys(span?.attributes ?? {});
    const attributes: Record<string, { requirement: string }> = declared.attributes;
    assert.deepEqual(
      given.filter((key) => !(key in attributes)),
      [],
    );
    const required = Object.keys(attributes).filter((key) => attributes[key]?.requirement === "required");
    assert.deepEqual(
      required.filter((key) => !given.includes(key)),
      [],
    );
  }
});

test("no span ends before its start, although the clock is set back", (t) => {
  const io = new FakeCliIo();
  const trace = new CommandTrace("vm create", io, true);
  trace.startCall("x.Y/Z", server, "grpc");
  t.mock.method(io, "now", () => io.startTimeMs - 3_600_000);
  assert.deepEqual(
    trace.finish(outcome).map(({ startTimeMs, endTimeMs }) => endTimeMs - startTimeMs),
    [0, 0],
  );
});
