import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { createContextValues, type HandlerContext } from "@connectrpc/connect";
import type { ControlPlane } from "#agent/control-plane.ts";
import { type ReportStatusRequest, ReportStatusRequestSchema } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { aStatus } from "#test/support/store-fixtures.ts";
import { vmStatusMapping } from "#wire/vm-status-codec.ts";
import { type Call, callKey } from "../call/call.ts";
import { createControlPlaneHandler } from "./control-plane-handler.ts";

/** The ID of the VM is also that of the trace. */
function aReport(vmId: string, sequence: number): ReportStatusRequest {
  const status = aStatus({ vmId, nodeId: "node-1" });
  return create(ReportStatusRequestSchema, {
    status: vmStatusMapping.toWire({ ...status, order: { instanceId: "run", sequence } }),
    trace: { traceId: vmId, spanId: "00f067aa0ba902b7", sampled: true },
  });
}

test("each report in a call has its own trace, number and error, and does not wait for the others", async () => {
  const telemetry = createMemoryTelemetry();
  const [slow, refused, quick] = ["a", "b", "c"].map((digit) => digit.repeat(32)) as [string, string, string];
  const quickIsStored = Promise.withResolvers<void>();
  const stored: unknown[] = [];
  const reportStatus: ControlPlane["reportStatus"] = async ({ status: { vmId }, sequence }) => {
    if (vmId === slow) await quickIsStored.promise;
    if (vmId === refused) throw new BlixardError("INVALID_ARGUMENT", "too large");
    stored.push([telemetry.tracing.active()?.traceId, sequence]);
    if (vmId === quick) quickIsStored.resolve();
  };
  const handler = createControlPlaneHandler({
    controlPlaneFor: () => ({ reportStatus }) as ControlPlane,
    cache: { snapshot: () => assert.fail("no report is about an orphan") },
    telemetry,
    clock: createSystemClock(),
  });
  const caller = { principal: { kind: "node", nodeId: "node-1" } };
  const values = createContextValues().set(callKey, { caller, recheck: () => undefined } as unknown as Call);
  async function* requests() {
    yield* [slow, refused, quick].map(aReport);
  }
  const context = { values, signal: new AbortController().signal } as HandlerContext;
  const answers = await Array.fromAsync(handler.reportStatus(requests(), context));
  assert.deepEqual(
    answers.map(({ error }) => error?.code),
    [undefined, "INVALID_ARGUMENT", undefined],
  );
  assert.deepEqual(stored, [
    [quick, 2],
    [slow, 0],
  ]);
});
