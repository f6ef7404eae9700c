/**
 * Decides what happens to a guest that changes its memory faster than the network carries it. Pure.
 *
 * QEMU takes more and more of the guest's CPU time away (`auto-converge`), and the allowed pause grows with each pass
 * over the memory, up to a limit. If that is not enough, the migration fails, and the guest runs on at full speed.
 *
 * Halting the guest instead would always succeed, but for as long as its memory takes to send, which can be minutes.
 */

/** QEMU halts a guest when the rest of its memory takes no longer than this, times the number of passes. */
const PAUSE_PER_PASS_MS = 30;
const MAXIMUM_PAUSE_MS = 500;
const MAXIMUM_THROTTLE_PERCENT = 99;
const MAXIMUM_THROTTLED_PASSES = 20;
/** QEMU may never reach the full throttle, because it raises it only while the guest stays above a rate. */
const MAXIMUM_VAIN_PASSES = 200;
/** A large guest needs many passes, so they only count while the rest does not shrink to this share. */
const CLOSER = 0.9;

/** These are arguments of `migrate-set-parameters`. QEMU's own steps of 10 % need twice as many passes. */
export const convergenceParameters = {
  "downtime-limit": PAUSE_PER_PASS_MS,
  "cpu-throttle-initial": 20,
  "cpu-throttle-increment": 20,
  "max-cpu-throttle": MAXIMUM_THROTTLE_PERCENT,
} as const;

export interface Progress {
  /** QEMU 10 also counts one every few seconds within a long pass. */
  readonly passes: number;
  readonly throttlePercent: number;
  readonly remainingBytes: number;
}

export interface Convergence {
  readonly passes: number;
  /** This much remained when the migration last came closer to its end. */
  readonly remainingBytes: number;
  /** Passes since then. */
  readonly vainPasses: number;
  /** The number of these passes that ended while the guest was slowed down as far as possible. */
  readonly throttledPasses: number;
  readonly allowedPauseMs: number;
  /** It is set, with the reason, when the migration is given up. */
  readonly failure?: string;
}

export const firstPass: Convergence = {
  passes: 1,
  remainingBytes: Number.POSITIVE_INFINITY,
  vainPasses: 0,
  throttledPasses: 0,
  allowedPauseMs: PAUSE_PER_PASS_MS,
};

/** Returns `before` until another pass has ended. */
export function followConvergence(before: Convergence, progress: Progress): Convergence {
  const { passes, throttlePercent, remainingBytes } = progress;
  if (passes <= before.passes) return before;
  const allowedPauseMs = Math.min(MAXIMUM_PAUSE_MS, PAUSE_PER_PASS_MS * passes);
  if (remainingBytes < before.remainingBytes * CLOSER) return { ...firstPass, passes, remainingBytes, allowedPauseMs };
  const vainPasses = before.vainPasses + passes - before.passes;
  const throttledPasses = before.throttledPasses + (throttlePercent >= MAXIMUM_THROTTLE_PERCENT ? 1 : 0);
  const next = { ...before, passes, vainPasses, throttledPasses, allowedPauseMs };
  if (throttledPasses <= MAXIMUM_THROTTLED_PASSES && vainPasses <= MAXIMUM_VAIN_PASSES) return next;
  const failure = `the guest changes its memory faster than the network carries it, although it was slowed down by ${throttlePercent} %. It would be halted for more than ${MAXIMUM_PAUSE_MS} ms`;
  return { ...next, failure };
}
