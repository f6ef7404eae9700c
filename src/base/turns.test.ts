import assert from "node:assert/strict";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createTurnQueue, createTurns, flatMapInTurns } from "./turns.ts";

/** Time passes while the test computes, too. */
function createBusyClock() {
  const clock = createManualClock();
  let busyMs = 0;
  const monotonicMs = (): number => clock.monotonicMs() + busyMs;
  return { clock, busyClock: { delay: clock.delay, monotonicMs }, work: (ms: number) => void (busyMs += ms) };
}

test("computations that share their turns hold the event loop no longer than a single one", async () => {
  const { clock, busyClock, work } = createBusyClock();
  const turns = createTurns(busyClock);
  const workByTurnMs = new Map<number, number>();
  const convert = (item: number): readonly number[] => {
    work(1);
    workByTurnMs.set(clock.monotonicMs(), (workByTurnMs.get(clock.monotonicMs()) ?? 0) + 1);
    return item % 2 === 0 ? [item] : [];
  };
  const items = Array.from({ length: 50 }, (_, index) => index);
  const computations = Promise.all([1, 2, 3].map(() => flatMapInTurns(items, turns, convert)));
  await clock.advance(100);
  const even = items.filter((item) => item % 2 === 0);
  assert.deepEqual(await computations, [even, even, even]);
  // Each computation takes at least one step.
  assert.ok(Math.max(...workByTurnMs.values()) <= 5 + 3, [...workByTurnMs.values()].join());
});

test("many computations with turns of their own hold the event loop for less than 50 ms together", async () => {
  const { clock, busyClock, work } = createBusyClock();
  const workByTurnMs = new Map<number, number>();
  const convert = (): readonly never[] => {
    work(1);
    workByTurnMs.set(clock.monotonicMs(), (workByTurnMs.get(clock.monotonicMs()) ?? 0) + 1);
    return [];
  };
  const items = Array.from({ length: 50 }, (_, index) => index);
  // As on a server: calls, heartbeats, the watch cache, the control loops, lists of two nodes, and a list of VMs.
  const computations = Array.from({ length: 7 }, () => flatMapInTurns(items, createTurns(busyClock), convert));
  await clock.advance(1000);
  await Promise.all(computations);
  assert.ok(Math.max(...workByTurnMs.values()) < 50, [...workByTurnMs.values()].join());
});

test("a long computation ends when its request is cancelled", async () => {
  const { clock, busyClock, work } = createBusyClock();
  const request = new AbortController();
  const turns = createTurns(busyClock, request.signal);
  const endless = flatMapInTurns(Iterator.from({ next: () => ({ done: false, value: 1 }) }), turns, () => work(1));
  request.abort(new Error("cancelled"));
  const refused = assert.rejects(endless, /cancelled/);
  await clock.advance(10);
  await refused;
});

test("simultaneous tasks run in order, over several turns of the event loop", async () => {
  const { clock, busyClock, work: compute } = createBusyClock();
  const turns = createTurnQueue(busyClock);
  const turnOf: number[] = [];
  for (let index = 0; index < 9; index++) {
    const work = (): void => {
      turnOf[index] = clock.monotonicMs();
      compute(4);
    };
    const wait = turns.enter();
    if (wait === undefined) work();
    else void wait.then(work);
  }
  await clock.advance(10);
  const admitted = Map.groupBy(turnOf, (turn) => turn);
  assert.ok(
    [...admitted.values()].every(({ length }) => length <= 4),
    "each turn is short",
  );
  assert.deepEqual(
    turnOf,
    turnOf.toSorted((left, right) => left - right),
  );
  assert.equal(turns.enter(), undefined, "one that comes alone does not wait");
});
