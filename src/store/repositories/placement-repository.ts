/** Placements and the resulting assignments. The leader writes them, and a few requests of users. */
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmAssignment, VmIntent } from "#model/vm/vm.ts";
import { applyControlWrites, type BatchOutcome, type ControlWrite } from "../writes/control-batch.ts";
import { assignmentKey, livenessKey, placementKey, vmKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore, StoreOperation } from "../kv/key-value-store.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { assignmentCodec, placementCodec } from "../records/placement-codec.ts";
import { carryUnknown } from "#wire/unknown-fields.ts";
import type { Versioned } from "../records/record-codec.ts";
import { absent, putRecord, unchanged } from "../writes/transaction-parts.ts";
import { withoutQuotas } from "../writes/quota-gate.ts";
import { applyVmRequest, type VmRequest, type VmRequestDone } from "../writes/vm-request.ts";

export interface PlacementWrite {
  /** The intent on which the decision is based. */
  readonly vm: Versioned<VmIntent>;
  /** The previous placement when this was decided. */
  readonly previous: Versioned<VmPlacement> | undefined;
  readonly placement: VmPlacement;
  /** The VM moves because its node is lost. The node must still be lost when this is written. */
  readonly lostNodeId?: string | undefined;
  /** Assignment for the new node. Undefined while the VM is pending, or if it stays. */
  readonly assignment: VmAssignment | undefined;
}

export interface PlacementRepository {
  /** Uses transactions of at most 128 operations. @throws BlixardError NOT_LEADER, STORE_* */
  apply(term: LeaderTerm, writes: readonly PlacementWrite[]): Promise<BatchOutcome>;
  /** On request of a user, as `applyVmRequest`. */
  request(
    verb: string,
    operation: VmRequest,
    plan: () => PlacementWrite & { readonly answer: Vm },
    options?: CallOptions,
  ): Promise<VmRequestDone>;
}

export function createPlacementRepository(
  store: KeyValueStore,
  withinQuota = withoutQuotas(store),
): PlacementRepository {
  return {
    apply: (term, writes) => applyControlWrites(store, term, writes.values().map(toControlWrite)),
    request(verb, operation, plan, options) {
      const decide = (): { readonly write: ControlWrite; readonly answer: Vm } => {
        const { answer, ...planned } = plan();
        return { answer, write: toControlWrite(planned) };
      };
      return applyVmRequest({ store, withinQuota }, verb, operation, decide, options);
    },
  };
}

function toControlWrite({ vm, previous, placement, lostNodeId, assignment }: PlacementWrite): ControlWrite {
  const { vmId, nodeId } = placement;
  const operations: StoreOperation[] = [
    putRecord(placementKey(vmId), placementCodec, carryUnknown(previous?.value, placement)),
  ];
  const previousNodeId = previous?.value.nodeId;
  if (previousNodeId !== undefined && previousNodeId !== nodeId && assignment !== undefined) {
    // Without this assignment, the old node would keep the VM as an orphan when it returns.
    const epoch = previous?.value.epoch ?? 0;
    const recalled = { ...assignment, epoch, desiredState: "deleted", force: true } as const;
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
