/** Gives a second node a part in a VM: it receives the guest, or a copy of the disks. */
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmAssignment, VmIntent } from "#model/vm/vm.ts";
import { carryUnknown } from "#wire/unknown-fields.ts";
import type { ControlWrite } from "./control-batch.ts";
import { assignmentKey, placementKey, vmKey } from "../kv/keys.ts";
import { assignmentCodec, placementCodec } from "../records/placement-codec.ts";
import type { Versioned } from "../records/record-codec.ts";
import { putRecord, unchanged } from "./transaction-parts.ts";

export interface TwoNodes {
  readonly vm: Versioned<VmIntent>;
  readonly placement: Versioned<VmPlacement>;
  readonly toNodeId: string;
  /** The assignment of the node that has the VM. */
  readonly sender: Versioned<VmAssignment>;
  /** The assignment for the second node. */
  readonly receiver: VmAssignment;
  /** Revision of its previous assignment. 0: it must have none. */
  readonly receiverRevision: bigint;
}

/** @param change for the placement and both assignments */
export function toTwoNodeWrite(
  { vm, placement, toNodeId, sender, receiver, receiverRevision }: TwoNodes,
  change: Pick<VmPlacement, "migration" | "diskCopy">,
): ControlWrite {
  const { vmId } = receiver;
  const from = assignmentKey(placement.value.nodeId ?? "", vmId);
  const to = assignmentKey(toNodeId, vmId);
  const next = carryUnknown(placement.value, { ...placement.value, ...change });
  return {
    id: vmId,
    compare: [
      unchanged(vmKey(vmId), vm),
      unchanged(placementKey(vmId), placement),
      unchanged(from, sender),
      { kind: "modRevision", key: to, equals: receiverRevision },
    ],
    operations: [
      putRecord(placementKey(vmId), placementCodec, next),
      putRecord(from, assignmentCodec, { ...sender.value, ...change }),
      putRecord(to, assignmentCodec, { ...receiver, ...change }),
    ],
  };
}
