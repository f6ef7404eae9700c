/**
 * Frees the network, the address and the ports that a restarted VM has held for its old guest (`former-network.ts`). It
 * needs no term, because a transaction holds only if the VM's record is unchanged.
 */
import { forEachConcurrently } from "#base/concurrency.ts";
import { formerNetworkOf } from "#model/network/former-network.ts";
import type { VmRepository } from "#store/repositories/vm-repository.ts";
import { joinOutcomes, outcomeOf, type PassOutcome, planEach, type Reconciler } from "../loop/reconciler.ts";

const CONCURRENT_VMS = 16;

export function createFormerNetworkReconciler(vms: Pick<VmRepository, "replace">): Reconciler {
  return {
    name: "former-network",
    // Only a change of the VM or of its node ends the wait.
    waitingVmIds: () => [],
    async reconcile(pass) {
      const ended = await planEach(pass, pass.vmIds ?? [...pass.view().intents.keys()], (vmId) => {
        const stored = pass.view().intents.get(vmId);
        const vm = stored?.value.formerNetwork && pass.view().vm(vmId);
        return stored === undefined || vm === undefined || formerNetworkOf(vm) !== undefined ? [] : stored;
      });
      const steps: PassOutcome[] = [];
      await forEachConcurrently(ended, CONCURRENT_VMS, async (stored) => {
        const next = { ...stored.value, formerNetwork: undefined };
        const { succeeded, revision } = await vms.replace(stored, next, { signal: pass.term.signal });
        steps.push(outcomeOf(revision, { freed: Number(succeeded) }));
      });
      return joinOutcomes(steps);
    },
  };
}
