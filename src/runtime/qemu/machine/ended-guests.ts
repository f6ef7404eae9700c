/**
 * Guests that have ended. The guardian keeps each end until it is acknowledged, so that no daemon misses it. That is
 * when the VM starts again or is removed, because its end is known by then.
 */
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { GuestReport } from "#guardian/protocol.ts";
import type { GuestInterfaces } from "#network/guest-interface.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { removeTap } from "../network/vm-network.ts";
import type { InstanceNote } from "../plan/instance-note.ts";

type EndedGuest = Pick<GuestReport, "vmId" | "instanceId">;

export interface EndedGuests {
  /** Also removes its tap interface. */
  add(guest: EndedGuest, note: InstanceNote): void;
  /** A guest without a machine here. Its tap interface may belong to a later guest of its VM. */
  addReplaced(guest: EndedGuest): void;
  /** Resolves when no tap interface of the VM is being removed any more. */
  tapsRemoved(vmId: string): Promise<void>;
  /** @param current the VM's new guest. It may have ended already, and the next daemon must learn that */
  acknowledge(vmId: string, client: () => Promise<GuardianClient>, current?: string): Promise<void>;
}

export function createEndedGuests(
  tools: FindToolOptions,
  { logger }: Telemetry,
  privateNetworks?: GuestInterfaces,
): EndedGuests {
  const vmIds = new Map<string, string>();
  const tapRemovals = new Map<string, Promise<void>>();
  return {
    add({ vmId, instanceId }, { tapName, isInPrivateNetwork }) {
      vmIds.set(instanceId, vmId);
      const removing = isInPrivateNetwork ? privateNetworks?.remove(vmId) : tapName && removeTap(tapName, tools);
      if (!removing) return;
      const removal = removing
        .catch((error: unknown) => logger.warn("could not remove a tap interface", { "blixard.vm.id": vmId }, error))
        .finally(() => {
          if (tapRemovals.get(vmId) === removal) tapRemovals.delete(vmId);
        });
      tapRemovals.set(vmId, removal);
    },
    addReplaced({ vmId, instanceId }) {
      vmIds.set(instanceId, vmId);
    },
    tapsRemoved: async (vmId) => tapRemovals.get(vmId),
    async acknowledge(vmId, client, current) {
      for (const [instanceId, ownerId] of [...vmIds]) {
        if (ownerId !== vmId || instanceId === current) continue;
        await (await client()).acknowledge(instanceId);
        vmIds.delete(instanceId);
      }
    },
  };
}
