import assert from "node:assert/strict";
import { PassThrough, Readable } from "node:stream";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { create } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { createGuests } from "#agent/vm/guest-command.ts";
import { createVmTelemetry } from "#agent/vm/vm-telemetry.ts";
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import { ExecRequestSchema } from "#gen/api/blixard/v1/guest_pb.ts";
import type { GuestChannel } from "#runtime/guest-channel.ts";
import { aMachine } from "#test/support/agent-fixtures.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { execCommand } from "./exec-command.ts";

/** A shell that never ends by itself. */
const run: GuestChannel["run"] = async (_command, signal) => ({
  ...{ stdin: new PassThrough(), stdout: new PassThrough(), stderr: new PassThrough() },
  ...{ kill() {}, resize() {}, [Symbol.dispose]() {} },
  exit: unlessAborted(new Promise<never>(() => {}), signal),
});

async function statusAfter(reason: unknown): Promise<string | undefined> {
  const telemetry = createMemoryTelemetry();
  const guest = Object.assign(aMachine({ vmId: "a" }).guest, { run });
  const vm = { vmId: "a", vmName: "a", project: "default", guest, disks: [], onBegin: () => () => undefined };
  const guests = createGuests(createVmTelemetry(telemetry, "node-1"), () => vm);
  const value = { vm: "a", terminal: { columns: 80, rows: 24 } };
  const requests = Readable.from([create(ExecRequestSchema, { message: { case: "start", value } })]);
  const call = new AbortController();
  const responses = execCommand({ guests, clock: createManualClock() }, requests, call.signal);
  await responses.next();
  call.abort(reason);
  await assert.rejects(responses.next());
  await nextTurn();
  return telemetry.spansNamed("vm.exec")[0]?.status.code;
}

test("closing a terminal is not a failure of its command, but a node that stops is", async () => {
  assert.equal(await statusAfter(new ConnectError("closed", Code.Canceled)), "unset");
  assert.equal(await statusAfter(undefined), "unset");
  assert.equal(await statusAfter(new BlixardError("SHUTTING_DOWN", "the node stops")), "error");
});
