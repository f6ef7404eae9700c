/**
 * All running parts in the order of their start, and how to stop them.
 *
 * The composition root starts parts one after the other and registers how to stop each one. They stop in reverse order,
 * each with its own timeout. If a part fails or times out, this is reported, and the others still stop. If a start
 * fails, the parts that were already started stop too.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { Repetition } from "#base/tasks.ts";
import { atMost } from "#base/waiting.ts";

interface Part {
  /** Name for messages: "api", "store". */
  readonly name: string;
  readonly stop: () => Promise<void> | void;
  readonly stopTimeoutMs: number;
}

export interface StopFailure {
  readonly part: string;
  readonly error: unknown;
}

const DEFAULT_STOP_TIMEOUT_MS = 2_000;

export class Lifecycle {
  readonly #parts: Part[] = [];
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Registers a part that was just started. */
  started(name: string, stop: Part["stop"], stopTimeoutMs = DEFAULT_STOP_TIMEOUT_MS): void {
    this.#parts.push({ name, stop, stopTimeoutMs });
  }

  /** Starts a part that works in the background, and registers it. */
  start(name: string, part: Pick<Repetition, "start" | "stop">): void {
    part.start();
    this.started(name, () => part.stop());
  }

  /** Stops all parts in reverse order. Returns the errors. Idempotent. */
  async stop(): Promise<readonly StopFailure[]> {
    const failures: StopFailure[] = [];
    for (let part = this.#parts.pop(); part !== undefined; part = this.#parts.pop()) {
      try {
        await this.#stopWithin(part);
      } catch (error) {
        failures.push({ part: part.name, error });
      }
    }
    return failures;
  }

  async #stopWithin(part: Part): Promise<void> {
    const stopped = Promise.resolve(part.stop()).then(() => true);
    if ((await atMost(this.#clock, part.stopTimeoutMs, stopped)) === true) return;
    throw new BlixardError("DEADLINE_EXCEEDED", `stopping ${part.name} took longer than ${part.stopTimeoutMs} ms`);
  }
}
