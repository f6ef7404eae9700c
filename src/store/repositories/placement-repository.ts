/** Placements and the resulting assignments. Only the leader writes them. */
import type { VmAssignment, VmIntent, VmPlacement } from "#model/vm/vm.ts";
import { applyControlWrites, type BatchOutcome, type ControlWrite } from "../writes/control-batch.ts";
import { assignmentKey, livenessKey, placementKey, vmKey } from "../kv/keys.ts";
import type { KeyValueStore, StoreOperation } from "../kv/key-value-store.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { assignmentCodec, placementCodec } from "../records/placement-codec.ts";
import { carryUnknown } from "#wire/unknown-fields.ts";
import type { Versioned } from "../records/record-codec.ts";
import { absent, putRecord, unchanged } from "../writes/transaction-parts.ts";

export interface PlacementWrite {
  /** The intent on which the decision is based. */
  readonly vm: Versioned<VmIntent>;
  /** The previous placement when this was decided. */
  readonly previous: Versioned<VmPlacement> | undefined;
  readonly placement: VmPlacement;
  /** The VM moves because its node is lost. The node must still be lost when this is written. */
  readonly lostNodeId?: string | undefined;
  /** Assignment for the new node. Undefined while the VM is pending. */
  readonly assignment: VmAssignment | undefined;
}

export interface PlacementRepository {
  /** Uses transactions of at most 128 operations. @throws BlixardError NOT_LEADER, STORE_* */
  apply(term: LeaderTerm, writes: readonly PlacementWrite[]): Promise<BatchOutcome>;
}

export function createPlacementRepository(store: KeyValueStore): PlacementRepository {
  return {
    apply: (term, writes) => applyControlWrites(store, term, writes.values().map(toControlWrite)),
  };
}

function toControlWrite({ vm, previous, placement, lostNodeId, assignment }: PlacementWrite): ControlWrite {
  const { vmId, nodeId } = placement;
  const operations: StoreOperation[] = [
    putRecord(placementKey(vmId), placementCodec, carryUnknown(previous?.value, placement)),
  ];
  const previousNodeId = previous?.value.nodeId;
  if (previousNodeId !== undefined && previousNodeId !== nodeId && assignment !== undefined) {
    // Without this assignment, the old node would keep its copy of the VM when it returns.
    const recalled = {
      ...assignment,
      endedEpoch: previous?.value.epoch,
      desiredState: "deleted",
      force: true,
    } as const;
    operations.push(putRecord(assignmentKey(previousNodeId, vmId), assignmentCodec, recalled));
  }
  if (nodeId !== undefined && assignment !== undefined) {
    operations.push(putRecord(assignmentKey(nodeId, vmId), assignmentCodec, assignment));
  }
  return {
    id: vmId,
    compare: [
      unchanged(vmKey(vmId), vm),
      unchanged(placementKey(vmId), previous),
      ...(lostNodeId === undefined ? [] : [absent(livenessKey(lostNodeId))]),
    ],
    operations,
  };
}
