import assert from "node:assert/strict";
import { test } from "node:test";
import { newDiskSet, TRASH_MS } from "#model/disks/disk-set.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createTrashExpiry } from "./trash-expiry.ts";

const MINUTE_MS = 60_000;

/** A server starts, its clock makes a step, and then it looks at the trash every minute. */
async function minutesUntilPurge({ leftMs = TRASH_MS, stepMs = 0 }): Promise<number> {
  const clock = createManualClock();
  const hasExpired = createTrashExpiry(clock, createMemoryTelemetry().logger);
  const set = newDiskSet({ id: "set", nodeId: "node", ownerId: "db", state: "current", reason: "", timeMs: 0 });
  const expiryTimeMs = clock.now() + leftMs;
  clock.setTime(clock.now() + stepMs);
  while (!hasExpired({ ...set, expiryTimeMs })) await clock.advance(MINUTE_MS);
  return clock.monotonicMs() / MINUTE_MS;
}

test("a restart does not delay the end of the trash", async () => {
  assert.equal(await minutesUntilPurge({ leftMs: 3 * MINUTE_MS }), 3);
  assert.equal(await minutesUntilPurge({ leftMs: -3 * MINUTE_MS }), 0);
});

test("a clock that may be ahead empties the trash only after ten minutes", async () => {
  assert.equal(await minutesUntilPurge({ stepMs: TRASH_MS }), 10);
  assert.equal(await minutesUntilPurge({ leftMs: -29 * TRASH_MS }), 10);
});

test("a disk that was deleted while the clock was a month ahead stays for a day", async () => {
  assert.equal(await minutesUntilPurge({ leftMs: 31 * TRASH_MS }), 24 * 60);
});
