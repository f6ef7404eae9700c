import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createGuestClock } from "./guest-clock.ts";

const HOUR_MS = 3_600_000;

/** The guest's clock is right as soon as it has been asked to correct it. */
function createGuest({ isOldAgent = false, answerMs = 0 } = {}) {
  const clock = createManualClock();
  const guest = { aheadMs: 0, requests: [] as string[] };
  const kept = createGuestClock(async (name, ...words) => {
    if (name === "status") {
      const timeMs = Math.round(clock.now() + guest.aheadMs);
      if (answerMs > 0) await clock.advance(answerMs);
      return ["b007", String(timeMs)];
    }
    if (isOldAgent && name === "adjust-clock") throw new BlixardError("GUEST_AGENT_MISSING", "unknown request");
    guest.requests.push([name, ...words].join(" "));
    guest.aheadMs += Number(words[0]);
    return [];
  }, clock);
  /** The node does this with each reading of the guest's figures. */
  function read(): Promise<void> {
    kept.measure(clock.now() + guest.aheadMs, clock.monotonicMs());
    return kept.removeDrift();
  }
  return { guest, kept, read };
}

test("a clock that drifts by 20 ppm stays right for months, and never jumps", async () => {
  const { guest, read } = createGuest();
  for (let hour = 0; hour < 24 * 100; hour++) {
    guest.aheadMs += HOUR_MS * 20e-6;
    await read();
    assert.ok(Math.abs(guest.aheadMs) < 20);
  }
  assert.deepEqual(new Set(guest.requests), new Set(["adjust-clock -72 slew"]));
});

test("a tiny difference is left alone, and a large one is stepped", async () => {
  const { guest, kept, read } = createGuest();
  guest.aheadMs = 10;
  await read();
  guest.aheadMs = -90_000;
  await Promise.all([read(), read()]);
  assert.deepEqual([guest.requests, kept.offsetMs], [["adjust-clock 90000 step"], 0]);
});

test("a difference that the correction after a halt has removed is not corrected twice", async () => {
  const { guest, kept, read } = createGuest();
  guest.aheadMs = -90_000;
  await Promise.all([kept.correct(), read()]);
  assert.deepEqual([guest.requests, guest.aheadMs], [["step-clock 90000"], 0]);
});

test("a slow answer never makes the clock worse", async () => {
  const { guest, read } = createGuest({ answerMs: 4_000 });
  guest.aheadMs = -30;
  await read();
  assert.ok(Math.abs(guest.aheadMs) <= 30, guest.requests.join());
});

test("the agent of an earlier release steps once the difference has reached a second", async () => {
  const { guest, read } = createGuest({ isOldAgent: true });
  for (guest.aheadMs of [500, 1_000]) await read();
  assert.deepEqual(guest.requests, ["step-clock -1000"]);
});
