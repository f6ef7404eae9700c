/**
 * Keeps a guest's wall clock at that of the host. It is up to a second off after a boot, and stops while the guest is
 * halted. The node measures the difference and sends that, because a time would be old when a busy guest reads it.
 */
import type { Clock } from "#base/clock.ts";
import { createQueue } from "#base/slots.ts";
import { parseStatus } from "../channel/guest-reports.ts";

export interface GuestClock {
  /** The guest's clock minus the host's, as last measured. 0: it is too small to be measured. */
  readonly offsetMs: number;
  /** Records a time that the guest has read between `askedMs` (monotonic) and now. */
  measure(guestTimeMs: number, askedMs: number): void;
  /** Calls run one after the other. @throws the errors of `ask` */
  correct(): Promise<void>;
}

/** If the guest has answered later, the difference is measured again. */
const EXACT_WITHIN_MS = 100;
const MAXIMUM_ATTEMPTS = 5;
/** Both clocks are read in whole milliseconds. */
const ROUNDING_MS = 2;

export function createGuestClock(ask: (...words: string[]) => Promise<readonly string[]>, clock: Clock): GuestClock {
  let offsetMs = 0;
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

  return {
    get offsetMs() {
      return offsetMs;
    },
    measure,
    correct: () => inOrder(correct),
  };
}
