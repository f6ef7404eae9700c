import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { stayConnected } from "./stay-connected.ts";

test("a guest whose hypervisor hangs for an hour is connected again as soon as it responds", async () => {
  const clock = createManualClock();
  const telemetry = createMemoryTelemetry();
  const lifetime = new AbortController();
  let lost = Promise.withResolvers<void>();
  let connections = 0;
  let hangs = true;
  const machine = {
    vmId: "vm-1",
    lifetime: lifetime.signal,
    get disconnected() {
      return lost.promise;
    },
    disconnect: () => lost.resolve(),
  };
  async function connect(): Promise<void> {
    lost = Promise.withResolvers();
    if (hangs) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the hypervisor did not answer");
    connections++;
  }
  stayConnected({ machine, connect, clock, telemetry });
  lost.resolve();
  await clock.advance(3_600_000);
  assert.equal(connections, 0);
  assert.equal(telemetry.logs.length, 1, "it is reported once");

  hangs = false;
  await clock.advance(30_000);
  assert.equal(connections, 1);
  await clock.advance(3_600_000);
  assert.equal(connections, 1, "a connection that works is left alone");
  lost.resolve();
  await clock.advance(1_000);
  assert.equal(connections, 2);
  lifetime.abort();
  lost.resolve();
  await clock.advance(3_600_000);
  assert.equal(connections, 2, "it ends with the guest");
});
