import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { withPreparedGuests } from "./prepared-guests.ts";
import type { QemuRuntime } from "./qemu-runtime.ts";

test("a node starts even if it cannot remove a guest that an earlier daemon was preparing", async () => {
  const telemetry = createMemoryTelemetry();
  const runtime = {
    recover: async () => [],
    keptVmIds: async () => ["prepared-0123", "vm-1"],
    remove: () => Promise.reject(new BlixardError("DATA_DIRECTORY_UNUSABLE", "the disk hangs")),
  } as unknown as QemuRuntime;
  const preparing = withPreparedGuests(runtime, {
    directory: "/nowhere",
    warmStart: true,
    availableMemoryBytes: () => 0,
    clock: createManualClock(),
    telemetry,
  });
  assert.deepEqual(await preparing.recover(), []);
  assert.equal(telemetry.logs.length, 1);
});
