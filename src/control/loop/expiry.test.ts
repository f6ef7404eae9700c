import assert from "node:assert/strict";
import { test } from "node:test";
import { createTurns } from "#base/turns.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { takeOffice } from "#test/support/take-office.ts";
import { createTimekeeper } from "./expiry.ts";

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const MONTH_MS = 30 * 24 * HOUR_MS;

async function createBench() {
  const clock = createManualClock();
  const store = createMemoryKeyValueStore({ clock });
  const term = await takeOffice(store);
  const view = () => assert.fail("it is not read");
  const pass = { term, view, vmIds: undefined, nodesChanged: true, turns: createTurns(clock) };
  let keeper = createTimekeeper(store, clock);
  return {
    clock,
    step: (byMs: number) => clock.setTime(clock.now() + byMs),
    changeLeader: () => void (keeper = createTimekeeper(store, clock)),
    jumpsInHours: () => keeper.present()?.jumps.map(({ leadMs }) => Math.round(leadMs / HOUR_MS)),
    /** Resolves with the minutes that are left of a period of three hours, for which it asks all the time. */
    async live(minutes: number, { startTimeMs = 0, stepMinutes = 1 } = {}): Promise<number> {
      const leftMs = (): number => keeper.expiry({ subject: "a lifetime", startTimeMs, durationMs: 3 * HOUR_MS });
      for (let passed = 0; passed < minutes; passed += stepMinutes) {
        leftMs();
        await keeper.reconciler.reconcile(pass);
        await clock.advance(stepMinutes * MINUTE_MS);
      }
      return leftMs() / MINUTE_MS;
    },
  };
}

test("a period has its length, whatever a clock has said at its beginning, and says now", async () => {
  for (const errorMs of [-MONTH_MS, 0, MONTH_MS]) {
    const { clock, step, live } = await createBench();
    const period = { startTimeMs: clock.now() + errorMs };
    await live(30, period);
    step(MONTH_MS);
    assert.equal(await live(120, period), 30);
    step(-2 * MONTH_MS);
    assert.equal(await live(30, period), 0);
  }
});

test("a new leader continues a period, also if its clock is ahead, and loses at most a minute", async () => {
  const { step, changeLeader, live } = await createBench();
  await live(60);
  changeLeader();
  step(MONTH_MS);
  assert.equal(await live(60), 61);
});

test("a period that nobody asks for is forgotten", async () => {
  const { live } = await createBench();
  await live(60);
  await live(20, { startTimeMs: 1 });
  assert.equal(await live(0), 180);
});

test("every leader knows the jumps of the clock, until it is set back", async () => {
  const { step, changeLeader, jumpsInHours, live } = await createBench();
  assert.equal(jumpsInHours(), undefined);
  await live(1);
  assert.deepEqual(jumpsInHours(), []);
  step(5 * HOUR_MS);
  assert.deepEqual(jumpsInHours(), [5]);
  await live(120);
  changeLeader();
  step(2 * HOUR_MS);
  await live(10 * 24 * 60, { stepMinutes: 8 });
  assert.deepEqual(jumpsInHours(), [5, 2]);
  step(-3 * HOUR_MS);
  await live(1);
  assert.deepEqual(jumpsInHours(), [4]);
  step(-MONTH_MS);
  await live(1);
  assert.deepEqual(jumpsInHours(), []);
});
