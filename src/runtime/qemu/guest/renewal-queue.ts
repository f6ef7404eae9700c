/**
 * Limits how many guests from templates begin at once: one for each CPU of the host.
 *
 * The node sends the current time when a guest begins, and the guest sets its clock when it gets a CPU. If fifty began
 * at once, all of them would be ready late, and their programs would start with a clock that is seconds behind.
 * Correcting the clock takes more CPU time than the whole start.
 */
import type { Clock } from "#base/clock.ts";
import { createSlots } from "#base/slots.ts";
import { atMost } from "#base/waiting.ts";

export interface RenewingGuest {
  /** Starts the virtual CPUs. */
  begin(): Promise<void>;
  /** Resolves when the guest has its own identity, or will not get one over this connection. */
  readonly renewed: Promise<void>;
}

export interface RenewalQueue {
  /** Resolves when the guest runs. @throws errors of `begin`; the signal's reason while the guest waits */
  begin(guest: RenewingGuest, signal: AbortSignal): Promise<void>;
}

/** Guests that create SSH keys or ask for an address take longer, and one that hangs must not stop the others. */
const TURN_MS = 1_000;

export function createRenewalQueue(cpuCount: number, clock: Clock): RenewalQueue {
  const slots = createSlots(cpuCount);
  return {
    begin(guest, signal) {
      const begun = Promise.withResolvers<void>();
      const takeTurn = async (): Promise<void> => {
        await guest.begin();
        begun.resolve();
        await atMost(clock, TURN_MS, guest.renewed);
      };
      slots.run(signal, takeTurn).catch(begun.reject);
      return begun.promise;
    },
  };
}
