/**
 * Simulated time. It jumps from one event to the next, and everything that an event causes runs before the next one.
 * Events at the same time run in the order in which they were added, so a seed always gives the same run.
 */
import { createHook } from "node:async_hooks";
import { EventQueue } from "./event-queue.ts";

export interface Scheduler {
  /** Time since the start of the simulation. */
  readonly nowMs: number;
  after(delayMs: number, run: () => void): Timer;
  /** Advances the time until the work has ended. @throws its error; an Error if no event is left */
  run<T>(work: Promise<T>): Promise<T>;
}

export interface Timer {
  cancel(): void;
}

/** A turn of the real event loop costs more than most events, but the test runner needs one now and then. */
const EVENTS_PER_TURN = 200;

/** It runs the callbacks of all settled promises, and those of `process.nextTick`. Node.js has no public name for it. */
const runMicrotasks = Reflect.get(process, "_tickCallback") as () => void;

export function createScheduler(): Scheduler {
  const events = new EventQueue();
  let nowMs = 0;

  async function run<T>(work: Promise<T>): Promise<T> {
    let isOver = false;
    const end = (): void => void (isOver = true);
    work.then(end, end);
    // Some code waits with `setImmediate` itself, such as joined transactions.
    let needsTurn = false;
    const hook = createHook({ trackPromises: false, init: (_id, type) => void (needsTurn ||= type !== "TickObject") });
    const { promise, resolve, reject } = Promise.withResolvers<T>();

    function runEvents(): void {
      needsTurn = false;
      for (let count = 0; count < EVENTS_PER_TURN && !needsTurn; count++) {
        if (isOver) return resolve(work);
        const event = events.takeFirst();
        if (event === undefined) return reject(new Error("the simulation waits for something that never happens"));
        nowMs = event.timeMs;
        event.run();
        runMicrotasks();
      }
      setImmediate(setImmediate, runEvents);
    }

    hook.enable();
    setImmediate(setImmediate, runEvents);
    return promise.finally(() => hook.disable());
  }

  return {
    get nowMs() {
      return nowMs;
    },
    after: (delayMs, work) => events.add(nowMs + Math.max(0, delayMs), work),
    run,
  };
}
