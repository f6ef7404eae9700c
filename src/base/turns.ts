/** Splits long computations, so that they never block the event loop for long. */
import type { Clock } from "./clock.ts";

/** One share of the event loop's time. Several computations can have it together. */
export interface Turns {
  /** Call it between two steps. If the turn is over, wait for the result before the next step. */
  end(): Promise<void> | undefined;
}

/** Short, because turns of different computations often follow each other without a pause. */
const TURN_MS = 5;

/** @param signal when it is aborted, waiting throws its reason */
export function createTurns(clock: Pick<Clock, "monotonicMs" | "delay">, signal?: AbortSignal): Turns {
  /** Lasts from its first step until others have had theirs. */
  let turn: { readonly startMs: number; readonly next: Promise<void> } | undefined;

  async function letOthersWork(): Promise<void> {
    await clock.delay(1);
    turn = undefined;
    signal?.throwIfAborted();
  }

  return {
    end() {
      if (turn === undefined) {
        turn = { startMs: clock.monotonicMs(), next: letOthersWork() };
        // Perhaps nobody waits for it.
        turn.next.catch(() => undefined);
      }
      return clock.monotonicMs() - turn.startMs < TURN_MS ? undefined : turn.next;
    },
  };
}

/** A computation that yields wherever it can pause. */
export type Steps<T> = Generator<void, T, void>;

/** Works like `flatMap`, but lets other work run between the items of a long list. */
export async function flatMapInTurns<T, R>(
  items: Iterable<T>,
  turns: Turns,
  convert: (item: T) => R | readonly R[],
): Promise<R[]> {
  const results: R[] = [];
  for (const item of items) {
    const pause = turns.end();
    if (pause !== undefined) await pause;
    const converted = convert(item);
    if (isList(converted)) results.push(...converted);
    else results.push(converted);
  }
  return results;
}

function isList<R>(value: R | readonly R[]): value is readonly R[] {
  return Array.isArray(value);
}

/** Admits work that arrives all at once, a turn's worth at a time. */
export interface TurnQueue {
  /** Undefined: begin at once. Otherwise, wait for the result first. */
  enter(): Promise<void> | undefined;
}

export function createTurnQueue(clock: Pick<Clock, "monotonicMs" | "delay">): TurnQueue {
  const turns = createTurns(clock);
  const waiting: (() => void)[] = [];

  async function admit(): Promise<void> {
    for (; waiting.length > 0; waiting.shift()) {
      await turns.end();
      waiting[0]?.();
      // The admitted work begins here, and uses up the turn.
      await Promise.resolve();
    }
  }

  return {
    enter() {
      if (waiting.length === 0 && turns.end() === undefined) return undefined;
      return new Promise((resolve, reject) => {
        if (waiting.push(resolve) === 1) admit().catch(reject);
      });
    },
  };
}
