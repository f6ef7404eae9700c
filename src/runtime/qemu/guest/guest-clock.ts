/**
 * Keeps a guest's wall clock at that of the host. It is up to a second off after a boot, stops while the guest is
 * halted, and drifts with KVM: 20 ppm are a minute in five weeks. The node measures the difference and sends that, because
 * a time would be old when a busy guest reads it.
 */
import type { Clock } from "#base/clock.ts";
import { toBlixardError } from "#base/errors.ts";
import { createQueue } from "#base/slots.ts";
import { parseStatus } from "../channel/guest-reports.ts";

export interface GuestClock {
  /** The guest's clock minus the host's, as last measured. 0: it is too small to be measured. */
  readonly offsetMs: number;
  /** Records a time that the guest has read between `askedMs` (monotonic) and now. */
  measure(guestTimeMs: number, askedMs: number): void;
  /** Calls run one after the other. @throws the errors of `ask` */
  correct(): Promise<void>;
  /** Corrects the drift, if the last measurement has found one that matters. @throws as `correct` */
  removeDrift(): Promise<void>;
}

/** If the guest has answered later, the difference is measured again. */
const EXACT_WITHIN_MS = 100;
const MAXIMUM_ATTEMPTS = 5;
/** Both clocks are read in whole milliseconds. */
const ROUNDING_MS = 2;
/** With 20 ppm, a guest reaches it in a quarter of an hour. */
const TOLERATED_DRIFT_MS = 20;
/**
 * A smaller difference is slewed: the guest's clock runs 0.05 % faster or slower, and never jumps back. One of this size
 * would take half an hour.
 */
const STEP_FROM_MS = 1_000;

export function createGuestClock(ask: (...words: string[]) => Promise<readonly string[]>, clock: Clock): GuestClock {
  let offsetMs = 0;
  let isRemovingDrift = false;
  const inOrder = createQueue();

  function measure(guestTimeMs: number, askedMs: number): void {
    const halfMs = (clock.monotonicMs() - askedMs) / 2;
    const differenceMs = Math.round(guestTimeMs - (clock.now() - halfMs));
    offsetMs = Math.abs(differenceMs) > halfMs + ROUNDING_MS ? differenceMs : 0;
  }

  async function correct(): Promise<void> {
    for (let attempt = 1; attempt <= MAXIMUM_ATTEMPTS; attempt++) {
      const askedMs = clock.monotonicMs();
      measure(parseStatus(await ask("status")).timeMs, askedMs);
      const isExact = clock.monotonicMs() - askedMs <= EXACT_WITHIN_MS;
      if (offsetMs !== 0) await ask("step-clock", String(-offsetMs));
      offsetMs = 0;
      if (isExact) return;
    }
  }

  async function removeDrift(): Promise<void> {
    // A correction may have come between the last measurement and this turn.
    const askedMs = clock.monotonicMs();
    measure(parseStatus(await ask("status")).timeMs, askedMs);
    // Only the part that is certain is corrected, so a slow answer never makes the clock worse.
    const certainMs = Math.floor(Math.abs(offsetMs) - (clock.monotonicMs() - askedMs) / 2);
    if (certainMs < TOLERATED_DRIFT_MS) return;
    const change = String(-Math.sign(offsetMs) * certainMs);
    const isLarge = certainMs >= STEP_FROM_MS;
    try {
      await ask("adjust-clock", change, isLarge ? "step" : "slew");
    } catch (error) {
      // The agent of an earlier release can only step. It runs for as long as its guest does.
      if (toBlixardError(error).code !== "GUEST_AGENT_MISSING") throw error;
      if (isLarge) await ask("step-clock", change);
    }
    if (!isLarge) return;
    const checkedMs = clock.monotonicMs();
    measure(parseStatus(await ask("status")).timeMs, checkedMs);
  }

  return {
    get offsetMs() {
      return offsetMs;
    },
    measure,
    correct: () => inOrder(correct),
    async removeDrift() {
      if (isRemovingDrift || Math.abs(offsetMs) < TOLERATED_DRIFT_MS) return;
      isRemovingDrift = true;
      await inOrder(removeDrift).finally(() => (isRemovingDrift = false));
    },
  };
}
