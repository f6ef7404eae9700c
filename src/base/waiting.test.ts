import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { describe, it } from "node:test";
import { createManualClock } from "../../test/support/manual-clock.ts";
import { atMost, backoffMs, pause, retryWhile, unlessAborted, untilNextIntervalMs, withDeadline } from "./waiting.ts";

const never = new Promise<never>(() => {});

describe("waiting", () => {
  it("a pause reports whether it was complete", async () => {
    const clock = createManualClock();
    const stopping = new AbortController();
    const first = pause(clock, 100, stopping.signal);
    await clock.advance(100);
    assert.equal(await first, true);
    const second = pause(clock, 100, stopping.signal);
    stopping.abort();
    assert.equal(await second, false);
    assert.equal(await pause(clock, 100, stopping.signal), false);
  });

  it("the delay before a retry doubles up to its maximum, and half of it is random", () => {
    const backoff = { initialMs: 100, maximumMs: 1000 };
    const delays = (random?: () => number) => [0, 1, 2, 3, 4, 5000].map((n) => backoffMs(n, backoff, random));
    assert.deepEqual(delays(), [100, 200, 400, 800, 1000, 1000]);
    assert.deepEqual(
      delays(() => 0),
      [50, 100, 200, 400, 500, 500],
    );
  });

  it("regular requests keep their moments, however long an answer takes", async () => {
    const clock = createManualClock();
    const startMs = clock.monotonicMs();
    await clock.advance(3100);
    assert.equal(untilNextIntervalMs(clock, startMs, 3000), 2900);
    await clock.advance(5000);
    assert.equal(untilNextIntervalMs(clock, startMs, 3000), 900);
    await clock.advance(900);
    assert.equal(untilNextIntervalMs(clock, startMs, 3000), 3000);
  });

  it("a cancelled caller gets its own reason, and leaves no listener", async () => {
    const caller = new AbortController();
    assert.equal(await unlessAborted(Promise.resolve(1), caller.signal), 1);
    await assert.rejects(unlessAborted(Promise.reject(new Error("failed")), caller.signal), /failed/);
    const waiting = unlessAborted(never, caller.signal);
    caller.abort(new Error("gave up"));
    await assert.rejects(waiting, /gave up/);
    // Also when the work has ended, badly or well: the caller is gone.
    await assert.rejects(unlessAborted(Promise.reject(new Error("failed")), caller.signal), /gave up/);
    await assert.rejects(unlessAborted(Promise.resolve(1), caller.signal), /gave up/);
    assert.equal(getEventListeners(caller.signal, "abort").length, 0);
  });

  it("work that exceeds its time limit has no result", async () => {
    const clock = createManualClock();
    assert.equal(await atMost(clock, 100, Promise.resolve("done")), "done");
    await assert.rejects(atMost(clock, 100, Promise.reject(new Error("failed"))), /failed/);
    const late = atMost(clock, 100, never);
    await clock.advance(100);
    assert.equal(await late, undefined);
  });

  it("cancels work at its deadline or with its caller", async () => {
    const clock = createManualClock();
    const untilAborted = (signal: AbortSignal) => unlessAborted(never, signal);
    const late = withDeadline(clock, 100, undefined, untilAborted);
    const isLate = assert.rejects(late, /not done within 100 ms/);
    await clock.advance(100);
    await isLate;
    const caller = new AbortController();
    const given = withDeadline(clock, 100, caller.signal, untilAborted);
    caller.abort(new Error("gave up"));
    await assert.rejects(given, /gave up/);
    assert.equal(await withDeadline(clock, 100, new AbortController().signal, () => Promise.resolve(1)), 1);
  });

  it("a request is repeated with growing delays, and its caller gets the error that cannot pass", async () => {
    const clock = createManualClock();
    const timesMs: number[] = [];
    const options = { clock, backoff: { initialMs: 100, maximumMs: 1_000 }, signal: new AbortController().signal };
    const attempt = async (): Promise<void> => {
      throw new Error(`attempt ${timesMs.push(clock.monotonicMs())}`);
    };
    const failed = assert.rejects(
      retryWhile(options, (_, failures) => failures < 3, attempt),
      /attempt 3/,
    );
    await clock.advance(10_000);
    await failed;
    assert.deepEqual(timesMs, [0, 100, 300]);
  });
});
