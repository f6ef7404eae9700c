/** The guest that another node wants to send. Each migration has one attempt: after a failure, the disks contain parts of it. */
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { GuestState } from "#runtime/runtime.ts";
import { guestOffered } from "../state/migration-observation.ts";
import type { VmObservation } from "../state/vm-observation.ts";
import type { VmLife } from "./vm-status.ts";

export interface GuestOffer {
  /** This is the epoch of the migration. */
  readonly epoch: number;
  readonly state: GuestState;
  /** Resolved when the machine for the guest exists. */
  readonly accepted: PromiseWithResolvers<void>;
}

export interface GuestOffers {
  readonly current: GuestOffer | undefined;
  /** Implements `Agent.receiveGuest`. */
  receive(epoch: number, state: GuestState): Promise<void>;
}

export function createGuestOffers(
  life: () => VmLife,
  observe: (observed: VmObservation) => void,
  stopped: AbortSignal,
): GuestOffers {
  let current: GuestOffer | undefined;
  return {
    get current() {
      return current;
    },
    async receive(epoch, state) {
      const { goal, observed } = life();
      const { assignment } = goal;
      const isExpected = assignment?.migration?.epoch === epoch && assignment.role === "receiver";
      if (!isExpected) throw new BlixardError("VM_NOT_ON_NODE", "the cluster has not told it about this migration");
      if ((observed.machine?.arrivesBy?.epoch ?? epoch) !== epoch) {
        throw new BlixardError("VM_NOT_ON_NODE", "it has not ended the previous migration yet");
      }
      if (current?.epoch === epoch || observed.machine !== undefined) {
        throw new BlixardError(
          "VM_STATE_CONFLICT",
          "a restart of a daemon interrupted the transfer, which cannot continue",
        );
      }
      current = { epoch, state, accepted: Promise.withResolvers() };
      observe(guestOffered(observed));
      await unlessAborted(current.accepted.promise, stopped);
    },
  };
}
