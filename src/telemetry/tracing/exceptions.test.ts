import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { dbClient, rpcServer, vmStart } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import type { LogRecord } from "../logging/log-record.ts";
import type { SpanDescriptor } from "../port.ts";
import type { ExceptionSignal } from "../telemetry-options.ts";
import { createExceptions, type Exceptions } from "./exceptions.ts";

const context = { traceId: "1".repeat(32), spanId: "2".repeat(16), sampled: true };
const failed = (descriptor: SpanDescriptor = vmStart) => ({ descriptor, name: descriptor.name, context });

function scene(signal?: ExceptionSignal, logsLeave = true): { exceptions: Exceptions; records: LogRecord[] } {
  const records: LogRecord[] = [];
  const emit = (record: LogRecord): void => void records.push(record);
  return { records, exceptions: createExceptions({ signal, logsLeave: () => logsLeave, emit, now: () => 5 }) };
}

describe("an exception", () => {
  test("is logged in the context of its span, with type, message and stack", () => {
    const { exceptions, records } = scene();
    const error = new TypeError("no such thing", { cause: new Error("below") });
    assert.equal(exceptions.record(error, failed()), undefined);
    const [record] = records;
    assert.equal(record?.eventName, "exception");
    assert.equal(record?.level, "error");
    assert.deepEqual(record?.context, context);
    assert.equal(record?.timeMs, 5);
    assert.deepEqual(record?.error, { type: "TypeError", message: "no such thing: below", stack: error.stack });
  });

  test("has the event name and severity that the conventions define for its operation", () => {
    const { exceptions, records } = scene();
    exceptions.record(new Error("a"), failed(rpcServer));
    exceptions.record(new Error("b"), failed(dbClient));
    assert.deepEqual(
      records.map(({ eventName, level }) => [eventName, level]),
      [
        ["rpc.server.call.exception", "error"],
        ["db.client.operation.exception", "warn"],
      ],
    );
  });

  test("is logged once, even if it passes several spans and is wrapped", () => {
    const { exceptions, records } = scene("both");
    const inner = new Error("the socket closed");
    const outer = new BlixardError("STORE_UNAVAILABLE", "no answer", { cause: inner });
    assert.ok(exceptions.record(inner, failed(dbClient)));
    assert.equal(exceptions.record(outer, failed()), undefined);
    assert.equal(exceptions.record(new Error("again", { cause: outer }), failed(rpcServer)), undefined);
    assert.equal(records.length, 1);
    exceptions.record(new Error("another"), failed());
    assert.equal(records.length, 2);
  });

  test("is not logged again", () => {
    const { exceptions, records } = scene();
    const error = new Error("x");
    exceptions.note(error);
    exceptions.record(error, failed());
    assert.deepEqual(records, []);
  });

  test("may be its own cause", () => {
    const { exceptions, records } = scene();
    const error = new Error("loop");
    error.cause = error;
    exceptions.record(error, failed());
    assert.equal(records.length, 1);
  });

  test("is not logged for user errors, cancelled work and values that are not errors", () => {
    const { exceptions, records } = scene("both");
    for (const error of [new BlixardError("VM_NOT_FOUND", "none"), AbortSignal.abort().reason, "text", undefined]) {
      assert.equal(exceptions.record(error, failed(rpcServer)), undefined);
    }
    assert.deepEqual(records, []);
  });

  test("has a hint and no stack if the operator can fix it, and both if it is our defect", () => {
    const { exceptions, records } = scene();
    exceptions.record(new BlixardError("PORT_TAKEN", "taken", { hint: "Use another." }), failed());
    exceptions.record(new BlixardError("STORE_UNAVAILABLE", "gone", { hint: "Wait." }), failed());
    const [operator, system] = records.map(({ error }) => error);
    assert.deepEqual(operator, { type: "PORT_TAKEN", message: "taken", hint: "Use another." });
    assert.ok(system?.hint === "Wait." && system.stack !== undefined);
  });

  test("is truncated if its message or stack is very long", () => {
    const { exceptions, records } = scene();
    exceptions.record(new Error("x".repeat(1_000_000)), failed());
    assert.ok((records[0]?.error?.message.length ?? 0) <= 4_096);
    assert.ok((records[0]?.error?.stack?.length ?? 0) <= 8_192);
  });
});

describe("the destination of exceptions (OTEL_SEMCONV_EXCEPTION_SIGNAL_OPT_IN)", () => {
  const cases: readonly [ExceptionSignal | undefined, logsLeave: boolean, record: boolean, event: boolean][] = [
    [undefined, true, true, false],
    [undefined, false, true, true],
    ["logs", true, true, false],
    ["logs", false, true, false],
    ["both", true, true, true],
    ["span_events", true, false, true],
  ];
  for (const [signal, logsLeave, record, event] of cases) {
    const told = [...(record ? ["a log record"] : []), ...(event ? ["a span event"] : [])].join(" and ");
    test(`${signal ?? "nothing said"}${logsLeave ? "" : ", no logs leave"}: ${told}`, () => {
      const { exceptions, records } = scene(signal, logsLeave);
      const attributes = exceptions.record(new Error("x"), failed());
      assert.equal(records.length, record ? 1 : 0);
      assert.equal(attributes?.["exception.type"], event ? "Error" : undefined);
      assert.equal(attributes?.["exception.message"], event ? "x" : undefined);
    });
  }
});
