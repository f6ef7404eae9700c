/** Deletes the VMs of deleted groups and jobs. It needs no term, because an owner's ID never comes back. */
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { outcomeOf, planEach, type Reconciler } from "../loop/reconciler.ts";
import type { VmAdmission } from "../vm/vm-admission.ts";

const CONCURRENT_DELETIONS = 16;

export function createOwnerReconciler(admission: Pick<VmAdmission, "changeVm">): Reconciler {
  return {
    name: "owner",
    kinds: ["group", "job"],
    async reconcile(pass) {
      const { term, view, objectIds } = pass;
      const left = await planEach(pass, [...(objectIds ?? view().ownerIds())], (id) => findLeftVms(view(), id));
      let deleted = 0;
      async function remove({ id, project, owner }: VmIntent): Promise<void> {
        try {
          await admission.changeVm("delete", { vm: id, project, caller: `${owner?.kind} ${owner?.name}` }, term.signal);
          deleted++;
        } catch (error) {
          if (!(error instanceof BlixardError) || error.code !== "VM_NOT_FOUND") throw error;
        }
      }
      // A VM with the last data of a volume is refused until a user decides. It must not hold up the others.
      await forEachConcurrently(left, CONCURRENT_DELETIONS, (intent) => remove(intent).catch(pass.deferError));
      // Admission has waited for the cache.
      return outcomeOf(undefined, { deleted });
    },
  };
}

function findLeftVms(view: StoreView, ownerId: string): readonly VmIntent[] {
  const intents = view.vmsOwnedBy(ownerId).map(({ intent }) => intent);
  // A newer release may have more kinds of owners, whose objects this one does not read.
  const kind = kindNamed(intents[0]?.owner?.kind ?? "");
  if (kind === undefined || view.objectById(kind, ownerId) !== undefined) return [];
  return intents.filter((intent) => !isBeingDeleted(intent));
}
