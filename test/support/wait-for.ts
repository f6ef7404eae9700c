/** Waits for a condition, with a deadline. Tests use this instead of sleeping. */
import { setTimeout as delay } from "node:timers/promises";
import { daemonFaultSignal } from "./daemon-watch.ts";

const POLL_MS = 10;
const LONGEST_PAUSE_MS = 2_000;
/**
 * Only ends tests that hang. Without KVM, guests need seconds to boot, and everything can take ten times as long on a
 * busy machine. So no test has a shorter limit for something that must happen. Suites that boot whole distributions set
 * a longer one.
 */
export const DEADLINE_MS = Number(process.env["BLIXARD_TEST_DEADLINE_MINUTES"] ?? 5) * 60_000;

/**
 * Resolves with the first value that is neither false nor undefined. @throws at the deadline, with `what` in the
 * message; at once if a daemon has failed
 */
export async function waitFor<T>(
  what: string,
  condition: () => T | Promise<T>,
  timeoutMs: number = DEADLINE_MS,
): Promise<Exclude<T, false | undefined>> {
  const firstMs = performance.now();
  const end = firstMs + timeoutMs;
  for (;;) {
    const startMs = performance.now();
    const value = await condition();
    if (value !== false && value !== undefined) return value as Exclude<T, false | undefined>;
    daemonFaultSignal().throwIfAborted();
    if (performance.now() > end) throw new Error(`waited ${timeoutMs} ms for ${what}`);
    const nowMs = performance.now();
    await delay(pauseMs(nowMs - startMs, nowMs - firstMs));
  }
}

/**
 * A pause adds a tenth to the time that has passed, so a short wait ends promptly. Many conditions run a command, which
 * slows down what the test waits for. So a condition gets half of the time at first, and a tenth in a long wait.
 */
function pauseMs(costMs: number, waitedMs: number): number {
  const balancedMs = Math.min(Math.max(costMs, waitedMs / 10), 10 * costMs);
  return Math.min(Math.max(POLL_MS, balancedMs), LONGEST_PAUSE_MS);
}
