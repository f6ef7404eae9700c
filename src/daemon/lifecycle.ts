/**
 * All running parts in the order of their start, and how to stop them.
 *
 * The composition root starts parts one after the other and registers how to stop each one. They stop in reverse order,
 * each with its own timeout. If a part fails or times out, this is reported, and the others still stop. If a start
 * fails, the parts that were already started stop too.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { atMost } from "#base/waiting.ts";

export interface Part {
  /** Name for messages: "api", "store". */
  readonly name: string;
  readonly stop: () => Promise<void> | void;
  readonly stopTimeoutMs: number;
}

export interface StopFailure {
  readonly part: string;
  readonly error: unknown;
}

export interface LifecycleOptions {
  readonly clock: Clock;
}

export class Lifecycle {
  readonly #parts: Part[] = [];
  readonly #clock: Clock;

  constructor(options: LifecycleOptions) {
    this.#clock = options.clock;
  }

  /** Registers a part that was just started. */
  started(part: Part): void {
    this.#parts.push(part);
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
