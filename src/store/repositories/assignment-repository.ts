/** Assignments of VMs to nodes: written by the leader, read by the node. */
import type { VmAssignment, VmIntent } from "#model/vm/vm.ts";
import { applyControlWrites, type BatchOutcome } from "../writes/control-batch.ts";
import { assignmentKey, assignmentPrefix, statusKey, vmKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { assignmentCodec } from "../records/placement-codec.ts";
import { carryUnknown } from "#wire/unknown-fields.ts";
import type { Versioned } from "../records/record-codec.ts";
import { deleteKey, putRecord, unchanged } from "../writes/transaction-parts.ts";

export interface AssignmentWrite {
  readonly nodeId: string;
  /** The intent on which this version of the assignment is based. Undefined: the VM no longer exists. */
  readonly vm: Versioned<VmIntent> | undefined;
  /** Previous assignment when this was decided. Undefined if there was none. */
  readonly previous: Versioned<VmAssignment> | undefined;
  readonly assignment: VmAssignment;
}

export interface AssignmentWithdrawal {
  readonly nodeId: string;
  readonly previous: Versioned<VmAssignment>;
}

export interface AssignmentRepository {
  /** @throws BlixardError NOT_LEADER, STORE_* */
  apply(term: LeaderTerm, writes: readonly AssignmentWrite[]): Promise<BatchOutcome>;
  /** Together with the statuses that the nodes reported. @throws BlixardError NOT_LEADER, STORE_* */
  withdraw(term: LeaderTerm, withdrawals: readonly AssignmentWithdrawal[]): Promise<BatchOutcome>;
  /** All assignments of the node. Each is decoded when it is read, so that the caller can pause. */
  list(
    nodeId: string,
    options?: CallOptions,
  ): Promise<{ readonly revision: bigint; readonly assignments: IteratorObject<VmAssignment> }>;
}

export function createAssignmentRepository(store: KeyValueStore): AssignmentRepository {
  return {
    apply: (term, writes) =>
      applyControlWrites(
        store,
        term,
        writes.values().map(({ nodeId, vm, previous, assignment }) => {
          const { vmId } = assignment;
          const key = assignmentKey(nodeId, vmId);
          return {
            id: vmId,
            compare: [unchanged(vmKey(vmId), vm), unchanged(key, previous)],
            operations: [putRecord(key, assignmentCodec, carryUnknown(previous?.value, assignment))],
          };
        }),
      ),
    withdraw: (term, withdrawals) =>
      applyControlWrites(
        store,
        term,
        withdrawals.values().map(({ nodeId, previous }) => {
          const { vmId } = previous.value;
          const key = assignmentKey(nodeId, vmId);
          return {
            id: vmId,
            compare: [unchanged(key, previous)],
            operations: [deleteKey(key), deleteKey(statusKey(nodeId, vmId))],
          };
        }),
      ),
    async list(nodeId, options) {
      const { revision, entries } = await store.range(assignmentPrefix(nodeId), options);
      return { revision, assignments: entries.values().map((entry) => assignmentCodec.decode(entry).value) };
    },
  };
}
