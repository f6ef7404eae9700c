/**
 * Copies of VMs' disks on second nodes. The leader begins them. Everything that follows is one transaction over the VM's
 * placement and the assignment of its node, by the rules in `disk-copy.ts`.
 */
import {
  acceptsDiskCopyChange,
  changeDiskCopy,
  type DiskCopyChange,
  endRecoveredDiskCopy,
  refusedDiskCopy,
} from "#model/vm/disk-copy.ts";
import type { VmDiskCopy, VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmAssignment } from "#model/vm/vm.ts";
import { settle } from "../kv/compare-and-swap.ts";
import { applyControlWrites, type BatchOutcome } from "../writes/control-batch.ts";
import { assignmentKey, kindPrefix, placementKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { assignmentCodec, placementCodec } from "../records/placement-codec.ts";
import type { Versioned } from "../records/record-codec.ts";
import { toTwoNodeWrite, type TwoNodes } from "../writes/two-node-write.ts";
import { putRecord, readRecord, unchanged } from "../writes/transaction-parts.ts";
import { withoutQuotas } from "../writes/quota-gate.ts";
import { applyVmRequest, type VmRequest, type VmRequestDone } from "../writes/vm-request.ts";

export interface PlannedDiskCopy extends TwoNodes {
  readonly diskCopy: VmDiskCopy;
}

/** The VM has no copy, because no node is suitable. */
export interface RefusedDiskCopy {
  readonly placement: Versioned<VmPlacement>;
  readonly reason: string;
}

export interface DiskCopyRequest {
  readonly vmId: string;
  /** The node that has the VM. */
  readonly nodeId: string;
  readonly change: DiskCopyChange;
  readonly timeMs: number;
}

export interface PlannedCopyRequest {
  readonly placement: Versioned<VmPlacement>;
  /** Of the node that has the VM. */
  readonly sender: Versioned<VmAssignment>;
  readonly next: VmPlacement;
  readonly answer: Vm;
}

export interface DiskCopyRepository {
  /** @throws BlixardError NOT_LEADER, STORE_* */
  begin(term: LeaderTerm, planned: readonly PlannedDiskCopy[]): Promise<BatchOutcome>;
  /** Stores the reasons, for users. @throws BlixardError NOT_LEADER, STORE_* */
  refuse(term: LeaderTerm, refused: readonly RefusedDiskCopy[], timeMs: number): Promise<BatchOutcome>;
  /** A user's request. `plan` decides on the current state, and may throw to refuse. @throws BlixardError OPERATION_ID_REUSED, STORE_* */
  request(operation: VmRequest, plan: () => PlannedCopyRequest, options?: CallOptions): Promise<VmRequestDone>;
  /** For a store that was recovered: it may lack that a copy has ended. @throws BlixardError STORE_* */
  endAll(reason: string, timeMs: number): Promise<void>;
  /** Whether the node may act on the change. Repeating it has no further effect. @throws BlixardError STORE_* */
  change(request: DiskCopyRequest, options?: CallOptions): Promise<boolean>;
}

export function createDiskCopyRepository(store: KeyValueStore, withinQuota = withoutQuotas(store)): DiskCopyRepository {
  return {
    begin: (term, planned) =>
      applyControlWrites(
        store,
        term,
        planned.values().map(({ diskCopy, ...nodes }) => toTwoNodeWrite(nodes, { diskCopy })),
      ),
    refuse: (term, refused, timeMs) =>
      applyControlWrites(
        store,
        term,
        refused.values().map(({ placement, reason }) => {
          const { vmId } = placement.value;
          const key = placementKey(vmId);
          const next = { ...placement.value, diskCopy: refusedDiskCopy(placement.value, reason, timeMs) };
          return { id: vmId, compare: [unchanged(key, placement)], operations: [putRecord(key, placementCodec, next)] };
        }),
      ),
    request(operation, plan, options) {
      const decide = () => {
        const { placement, sender, next, answer } = plan();
        const [own, assigned] = [placementKey(next.vmId), assignmentKey(next.nodeId ?? "", next.vmId)];
        const operations = [
          putRecord(own, placementCodec, next),
          putRecord(assigned, assignmentCodec, { ...sender.value, diskCopy: next.diskCopy }),
        ];
        const compare = [unchanged(own, placement), unchanged(assigned, sender)];
        return { answer, write: { id: next.vmId, compare, operations } };
      };
      return applyVmRequest({ store, withinQuota }, "scrub", operation, decide, options);
    },
    async endAll(reason, timeMs) {
      const { entries } = await store.range(kindPrefix("placements"));
      for (const entry of entries) {
        const { value: placement } = placementCodec.decode(entry);
        const next = endRecoveredDiskCopy(placement, reason, timeMs);
        if (next === placement) continue;
        await store.transact({ compare: [], success: [putRecord(entry.key, placementCodec, next)] });
      }
    },
    change: ({ vmId, nodeId, change, timeMs }, options) =>
      settle(`change the copy of VM ${vmId}`, async () => {
        const read = await readRecord(store, placementKey(vmId), placementCodec, options);
        if (read === undefined) return { value: false };
        const { value: placement } = read;
        const isOwner = placement.nodeId === nodeId && (change.kind !== "ended" || placement.epoch === change.epoch);
        const next = isOwner ? changeDiskCopy(placement, change, timeMs) : placement;
        if (next === placement) return { value: acceptsDiskCopyChange(placement, nodeId, change) };
        const key = assignmentKey(nodeId, vmId);
        const assigned = await readRecord(store, key, assignmentCodec, options);
        const compare = [unchanged(placementKey(vmId), read), unchanged(key, assigned)];
        const success = [putRecord(placementKey(vmId), placementCodec, next)];
        if (assigned !== undefined) {
          success.push(putRecord(key, assignmentCodec, { ...assigned.value, diskCopy: next.diskCopy }));
        }
        const { succeeded } = await store.transact({ compare, success }, options);
        return succeeded ? { value: acceptsDiskCopyChange(next, nodeId, change) } : undefined;
      }),
  };
}
