// The steps of the demo. None waits in silence: a slow step says what it waits for, and each has a limit.

import { setTimeout as delay } from "node:timers/promises";

export interface StepOptions {
  readonly write: (text: string) => void;
  /** Says what is not ready, and why. Empty: it knows of nothing. */
  readonly explain: () => Promise<string>;
  /** Ends each step with its reason. */
  readonly signal: AbortSignal;
  /** A step explains itself each time that this has passed. */
  readonly slowMs: number;
  readonly limitMs: number;
}

/**
 * Prints `what` and the duration of `work`.
 * @throws the error of `work`, the signal's reason, or an error at the limit. `work` is not stopped
 */
export async function runStep<T>(what: string, work: () => Promise<T>, options: StepOptions): Promise<T> {
  const { write, explain, slowMs, limitMs } = options;
  const startMs = performance.now();
  const seconds = (): number => (performance.now() - startMs) / 1000;
  const ended = new AbortController();
  const signal = AbortSignal.any([options.signal, ended.signal]);

  async function keepExplaining(): Promise<never> {
    for (;;) {
      await delay(slowMs, undefined, { signal });
      const explanation = await explain();
      signal.throwIfAborted();
      write(`\n${explanation.replaceAll(/^(?=.)/gm, "    ")}  still waiting after ${Math.round(seconds())} s …`);
    }
  }

  async function failAtLimit(): Promise<never> {
    await delay(limitMs, undefined, { signal });
    throw new Error(`this step has not ended within ${limitMs / 1000} s: ${what}`);
  }

  write(`· ${what} …`);
  try {
    const result = await Promise.race([work(), keepExplaining(), failAtLimit()]);
    write(` ${seconds().toFixed(1)} s\n`);
    return result;
  } catch (error) {
    write("\n");
    options.signal.throwIfAborted();
    throw error;
  } finally {
    ended.abort();
  }
}
