import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { nodeTaskFailing, nodeTaskFailures } from "#gen/telemetry/metrics.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { BlixardError, toBlixardError } from "./errors.ts";

const NAME = { "blixard.task.name": "heartbeat" };
const unreachable = new BlixardError("NODE_UNREACHABLE", "no server answers");

function createScene() {
  const clock = createManualClock(0);
  const telemetry = createMemoryTelemetry({ now: clock.now });
  const task = { name: "heartbeat", clock, backoff: { initialMs: 100, maximumMs: 400 } } as const;
  const logged = (): string[] => telemetry.logs.map(({ level, message }) => `${level}: ${message}`);
  return { clock, telemetry, tasks: telemetry.tasks, task, logged };
}

describe("background tasks", () => {
  it("a failing task is retried with growing delays, shown while it fails, and logged once", async () => {
    const { clock, telemetry, tasks, task, logged } = createScene();
    const timesMs: number[] = [];
    await using beats = tasks.repeat({ ...task, subject: "node-2", warning: "no heartbeat" }, async () => {
      if (timesMs.push(clock.now()) <= 4) throw unreachable;
      return "done";
    });
    beats.start();
    await clock.advance(700);
    const last = { code: "NODE_UNREACHABLE", message: "no server answers", timeMs: 700, retryTimeMs: 1_100 };
    assert.deepEqual(tasks.failing(), [
      { name: "heartbeat", vmId: undefined, subject: "node-2", failures: 4, ...last },
    ]);
    assert.equal(telemetry.value(nodeTaskFailing, NAME), 1);

    await clock.advance(10_000);
    assert.deepEqual(timesMs, [0, 100, 300, 700, 1_100]);
    assert.deepEqual(tasks.failing(), []);
    assert.equal(telemetry.value(nodeTaskFailing, NAME), 0);
    assert.equal(telemetry.value(nodeTaskFailures, NAME), 4);
    assert.deepEqual(logged(), ["warn: no heartbeat"]);
  });

  it("a failure from a clock that was ahead is not shown until its date", async () => {
    const { clock, tasks } = createScene();
    clock.setTime(86_400_000);
    tasks.run({ name: "heartbeat" }, () => Promise.reject(unreachable));
    await nextTurn();
    assert.equal(tasks.failing().length, 1);
    clock.setTime(0);
    assert.deepEqual(tasks.failing(), []);
  });

  it("a bug is logged once as an error, also when it was wrapped, and the task goes on", async () => {
    const { clock, telemetry, tasks, task, logged } = createScene();
    const bug = toBlixardError(new TypeError("x is not a function"));
    await using beats = tasks.repeat(task, () => Promise.reject(bug));
    beats.start();
    await clock.advance(300);
    assert.deepEqual(logged(), ["error: the task heartbeat has failed unexpectedly"]);
    assert.equal(telemetry.logs[0]?.error, bug);
    assert.equal(tasks.failing()[0]?.failures, 3);
  });

  it("a watch that works again is no longer shown, although it has not ended", async () => {
    const { clock, tasks, task } = createScene();
    let attempts = 0;
    const watch = (isReported: boolean) => async (signal: AbortSignal, onProgress: () => void) => {
      if (++attempts <= 2) throw unreachable;
      if (isReported) onProgress();
      await clock.delay(60_000, signal);
      return 0;
    };
    await using reporting = tasks.repeat(task, watch(true));
    await using lasting = tasks.repeat({ ...task, subject: "lasting", stableAfterMs: 1_000 }, watch(false));
    reporting.start();
    lasting.start();
    await clock.advance(100);
    assert.deepEqual(
      tasks.failing().map(({ subject }) => subject),
      ["lasting"],
    );
    await clock.advance(1_000);
    assert.deepEqual(tasks.failing(), []);
  });

  it("a repeated task never overlaps, and stopping it waits for the current pass, whose error does not count", async () => {
    const { clock, telemetry, tasks, task } = createScene();
    const passes: PromiseWithResolvers<number>[] = [];
    const repetition = tasks.repeat(task, () => {
      const pass = Promise.withResolvers<number>();
      passes.push(pass);
      return pass.promise;
    });
    repetition.start();
    repetition.start();
    passes[0]?.resolve(1_000);
    await clock.advance(999);
    assert.equal(passes.length, 1);
    await clock.advance(1);
    let isStopped = false;
    const stop = repetition.stop().then(() => (isStopped = true));
    await nextTurn();
    assert.equal(isStopped, false);
    passes[1]?.reject(unreachable);
    await stop;
    await clock.advance(10_000);
    assert.equal(passes.length, 2);
    assert.equal(telemetry.value(nodeTaskFailures, NAME), 0);
  });

  it("a step that is given up throws the reason, and is no longer shown", async () => {
    const { clock, tasks, task } = createScene();
    const stop = new AbortController();
    const step = tasks.retry({ ...task, signal: stop.signal }, () => Promise.reject(unreachable));
    await clock.advance(100);
    assert.equal(tasks.failing().length, 1);
    stop.abort(new Error("not needed"));
    await assert.rejects(step, /not needed/);
    assert.deepEqual(tasks.failing(), []);
    assert.equal(clock.pending, 0);
  });

  it("of work that is not repeated, the latest 100 failures are shown for 15 minutes", async () => {
    const { clock, telemetry, tasks } = createScene();
    for (let index = 0; index < 1_000; index++) {
      await tasks.run({ name: "heartbeat", subject: String(index) }, () => Promise.reject(unreachable)).ended;
    }
    assert.equal(tasks.failing().length, 100);
    assert.partialDeepStrictEqual(tasks.failing()[0], { subject: "999", retryTimeMs: undefined });
    assert.equal(telemetry.value(nodeTaskFailures, NAME), 1_000);
    await clock.advance(15 * 60_000);
    assert.deepEqual(tasks.failing(), []);
  });

  it("a task does not belong to the trace of the call that starts it", async () => {
    const { telemetry, tasks, task } = createScene();
    const seen: unknown[] = [];
    const look = async (): Promise<"done"> => {
      seen.push(telemetry.tracing.active());
      return "done";
    };
    telemetry.tracing.run({ traceId: "1".repeat(32), spanId: "2".repeat(16), sampled: true }, () => {
      tasks.run(task, look);
      tasks.repeat(task, look).start();
    });
    assert.deepEqual(seen, [undefined, undefined]);
  });
});
