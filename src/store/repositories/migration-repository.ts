/**
 * Begins and ends migrations. Each is one transaction over the VM's placement and the assignments of both nodes, so they
 * always agree about who has the VM.
 */
import { endAssignments, endMigration, type MigrationEnd } from "#model/vm/vm-migration.ts";
import type { VmDiskCopy, VmMigration, VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmAssignment, VmStatus } from "#model/vm/vm.ts";
import { settle } from "../kv/compare-and-swap.ts";
import { applyControlWrites, type BatchOutcome, type ControlWrite } from "../writes/control-batch.ts";
import { assignmentKey, placementKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { withoutQuotas } from "../writes/quota-gate.ts";
import { applyVmRequest, type VmRequest, type VmRequestDone } from "../writes/vm-request.ts";
import { assignmentCodec, placementCodec } from "../records/placement-codec.ts";
import type { Versioned } from "../records/record-codec.ts";
import { toTwoNodeWrite, type TwoNodes } from "../writes/two-node-write.ts";
import { putRecord, readRecord, unchanged } from "../writes/transaction-parts.ts";

export interface PlannedMigration extends TwoNodes {
  readonly migration: VmMigration;
  /** It ends, unless the guest moves to it. */
  readonly diskCopy: VmDiskCopy | undefined;
}

/** The records of a migration that is under way. */
interface MigrationRecords {
  readonly migration: VmMigration;
  readonly placement: Versioned<VmPlacement>;
  readonly sender: Versioned<VmAssignment> | undefined;
  readonly receiver: Versioned<VmAssignment> | undefined;
}

export interface PlannedCancellation extends MigrationRecords {
  readonly end: MigrationEnd;
  /** The placement after that. */
  readonly next: VmPlacement;
}

export interface EndedMigration {
  readonly vmId: string;
  readonly epoch: number;
  readonly end: MigrationEnd;
  readonly timeMs: number;
  /** On the node that has sent the guest. */
  readonly status?: VmStatus | undefined;
  /** Only this node may end it. Undefined: the leader does. */
  readonly senderId?: string;
}

export interface MigrationRepository {
  /**
   * On request of a user. `plan` decides on the current state, and may throw to refuse.
   * @throws BlixardError OPERATION_ID_REUSED, STORE_*
   */
  begin(
    operation: VmRequest,
    plan: () => PlannedMigration & { readonly answer: Vm },
    options?: CallOptions,
  ): Promise<VmRequestDone>;
  /**
   * On request of a user. It competes with the sender's `end` for the same records, so the guest either has arrived, or
   * stays. @throws BlixardError OPERATION_ID_REUSED, STORE_*
   */
  cancel(
    operation: VmRequest,
    plan: () => PlannedCancellation & { readonly answer: Vm },
    options?: CallOptions,
  ): Promise<VmRequestDone>;
  /** By the leader. @throws BlixardError NOT_LEADER, STORE_* */
  apply(term: LeaderTerm, planned: readonly PlannedMigration[]): Promise<BatchOutcome>;
  /**
   * The node that has the VM then, and the epoch of its placement. Undefined: the VM no longer exists. If the migration
   * is over already, nothing changes.
   * @throws BlixardError STORE_*
   */
  end(ended: EndedMigration, options?: CallOptions): Promise<Pick<VmPlacement, "nodeId" | "epoch"> | undefined>;
}

export function createMigrationRepository(
  store: KeyValueStore,
  withinQuota = withoutQuotas(store),
): MigrationRepository {
  return {
    begin(operation, plan, options) {
      const decide = (): { readonly write: ControlWrite; readonly answer: Vm } => {
        const { answer, ...planned } = plan();
        return { answer, write: toControlWrite(planned) };
      };
      return applyVmRequest({ store, withinQuota }, "migrate", operation, decide, options);
    },
    cancel(operation, plan, options) {
      const decide = (): { readonly write: ControlWrite; readonly answer: Vm } => {
        const { answer, end, next, ...records } = plan();
        return { answer, write: toEndWrite(records, end, next) };
      };
      return applyVmRequest({ store, withinQuota }, "cancel the migration of", operation, decide, options);
    },
    apply: (term, planned) => applyControlWrites(store, term, planned.values().map(toControlWrite)),
    end: ({ vmId, epoch, end, timeMs, status, senderId }, options) =>
      settle(`end the migration of VM ${vmId}`, async () => {
        const read = await readRecord(store, placementKey(vmId), placementCodec, options);
        if (read === undefined) return { value: undefined };
        const { value: placement } = read;
        const { migration } = placement;
        const mayEnd = senderId === undefined || senderId === migration?.fromNodeId;
        if (migration === undefined || !mayEnd) return { value: placement };
        const [from, to] = [assignmentKey(migration.fromNodeId, vmId), assignmentKey(migration.toNodeId, vmId)];
        const [sender, receiver] = await Promise.all(
          [from, to].map((key) => readRecord(store, key, assignmentCodec, options)),
        );
        const next = endMigration(placement, epoch, end, { timeMs, status, spec: (sender ?? receiver)?.value.spec });
        if (next === undefined) return { value: placement };
        const { compare, operations } = toEndWrite({ migration, placement: read, sender, receiver }, end, next);
        const { succeeded } = await store.transact({ compare, success: operations }, options);
        return succeeded ? { value: next } : undefined;
      }),
  };
}

function toControlWrite({ migration, diskCopy, ...nodes }: PlannedMigration): ControlWrite {
  return toTwoNodeWrite(nodes, diskCopy === undefined ? { migration } : { migration, diskCopy });
}

function toEndWrite(records: MigrationRecords, end: MigrationEnd, next: VmPlacement): ControlWrite {
  const { migration, placement, sender, receiver } = records;
  const { vmId } = next;
  const [from, to] = [assignmentKey(migration.fromNodeId, vmId), assignmentKey(migration.toNodeId, vmId)];
  const compare = [unchanged(placementKey(vmId), placement), unchanged(from, sender), unchanged(to, receiver)];
  const operations = [putRecord(placementKey(vmId), placementCodec, next)];
  if (sender !== undefined && receiver !== undefined) {
    const ended = endAssignments({ sender: sender.value, receiver: receiver.value }, migration, end, next);
    operations.push(putRecord(from, assignmentCodec, ended.sender), putRecord(to, assignmentCodec, ended.receiver));
  }
  return { id: vmId, compare, operations };
}
