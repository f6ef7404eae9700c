/**
 * A simulated process. Timers and messages reach its code only through it. After a kill, none does, so its code stops
 * wherever it waits, as after SIGKILL. Calls that it has already sent may still have an effect.
 */
import type { Clock } from "#base/clock.ts";
import type { Scheduler } from "./scheduler.ts";

export interface SimulatedProcess {
  /** Name of the machine that it runs on. */
  readonly machine: string;
  readonly clock: Clock;
  readonly isAlive: boolean;
  readonly isPaused: boolean;
  /** Runs code of the process now, or when its pause ends. */
  enter(run: () => void): void;
  /** It stands still, as with SIGSTOP or on a machine that swaps. */
  pause(durationMs: number): void;
  kill(): void;
}

/** The wall clocks of all machines begin here. */
export const START_TIME_MS = Date.UTC(2027, 0, 1);

export interface ProcessOptions {
  readonly machine: string;
  /** By this much, the machine's wall clock is wrong. */
  readonly offsetMs?: () => number;
  /** Called when it is killed or paused, and when it continues. */
  readonly onChanged?: () => void;
}

export function createProcess(scheduler: Scheduler, options: ProcessOptions): SimulatedProcess {
  const { machine, offsetMs = () => 0, onChanged } = options;
  let isAlive = true;
  let held: (() => void)[] | undefined;

  function enter(run: () => void): void {
    if (held !== undefined) held.push(run);
    else if (isAlive) run();
  }

  function delay(delayMs: number, signal?: AbortSignal): Promise<void> {
    if (!isAlive) return new Promise(() => undefined);
    if (signal?.aborted === true) return Promise.reject(signal.reason);
    if (delayMs <= 0) return Promise.resolve();
    if (signal === undefined) return new Promise((resolve) => scheduler.after(delayMs, () => enter(resolve)));
    return new Promise((resolve, reject) => {
      const timer = scheduler.after(delayMs, () => {
        signal.removeEventListener("abort", abort);
        enter(resolve);
      });
      function abort(): void {
        timer.cancel();
        if (isAlive) reject(signal?.reason);
      }
      signal.addEventListener("abort", abort);
    });
  }

  function resume(): void {
    for (const run of held ?? []) scheduler.after(0, () => enter(run));
    held = undefined;
    onChanged?.();
  }

  return {
    machine,
    clock: { now: () => START_TIME_MS + scheduler.nowMs + offsetMs(), monotonicMs: () => scheduler.nowMs, delay },
    get isAlive() {
      return isAlive;
    },
    get isPaused() {
      return held !== undefined;
    },
    enter,
    pause(durationMs) {
      if (held !== undefined || !isAlive) return;
      held = [];
      scheduler.after(durationMs, resume);
      onChanged?.();
    },
    kill() {
      isAlive = false;
      held = undefined;
      onChanged?.();
    },
  };
}
