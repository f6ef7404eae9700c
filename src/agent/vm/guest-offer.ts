/** The guest that another node wants to send. There is one attempt: after a failure, the disks contain parts of it. */
import { BlixardError } from "#base/errors.ts";
import { isReceiver } from "#model/vm/vm-migration.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { GuestState } from "#runtime/runtime.ts";
import { guestOffered } from "../state/migration-observation.ts";
import type { VmObservation } from "../state/vm-observation.ts";
import { identityOf, type VmLife } from "./vm-status.ts";

export interface GuestOffer {
  readonly state: GuestState;
  /** Resolved when the machine for the guest exists. */
  readonly accepted: PromiseWithResolvers<void>;
}

export interface GuestOffers {
  readonly current: GuestOffer | undefined;
  /** As `Agent.receiveGuest`. */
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
      const isExpected = assignment?.migration?.epoch === epoch && isReceiver(assignment);
      if (!isExpected || current !== undefined || observed.machine !== undefined) {
        const code = isExpected ? "VM_STATE_CONFLICT" : "VM_NOT_ON_NODE";
        throw new BlixardError(code, `the node does not expect the guest of VM ${identityOf(life()).vmName}`);
      }
      current = { state, accepted: Promise.withResolvers() };
      observe(guestOffered(observed));
      await unlessAborted(current.accepted.promise, stopped);
    },
  };
}
