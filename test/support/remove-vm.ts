/** Does what the leader does at the end of a deletion, for a VM without a placement. */
import { newPlacement } from "#model/vm/move-vm.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import type { Versioned } from "#store/records/record-codec.ts";
import { applyControlWrites } from "#store/writes/control-batch.ts";
import { toPlacementWrite } from "#store/writes/placement-write.ts";

/** @returns the revision, or undefined if the VM has changed since */
export async function removeVm(
  store: KeyValueStore,
  term: LeaderTerm,
  vm: Versioned<VmIntent>,
  finishedNodeIds: readonly string[] = [],
): Promise<bigint | undefined> {
  const write = toPlacementWrite({
    records: { vm, placement: undefined, assignments: new Map() },
    placement: newPlacement(vm.value.id, 0),
    timeMs: 0,
    finishedNodeIds,
    completesDeletion: true,
  });
  return (await applyControlWrites(store, term, [write])).revision;
}
