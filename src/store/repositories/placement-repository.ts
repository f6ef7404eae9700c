/** Writes where VMs and their disks are (`placement-write.ts`): for the leader, for users and for nodes. */
import { TRASH } from "#kinds/kind.ts";
import { dataOf, volumeKind, withData } from "#kinds/declared/volume.ts";
import { distrustRecovered } from "#model/cluster/recovered-placement.ts";
import { type Cause, expireWithOwner } from "#disks/rules/disk-set.ts";
import { noUsage } from "#model/quota.ts";
import { newPlacement } from "#model/vm/move-vm.ts";
import { activeNodesOf } from "#model/vm/vm-assignments.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmAssignment } from "#model/vm/vm.ts";
import { distrustJobs } from "./job-repository.ts";
import { settle } from "../kv/compare-and-swap.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import {
  assignmentKey,
  assignmentPrefix,
  backupJobKey,
  kindPrefix,
  objectKey,
  placementKey,
  vmKey,
} from "../kv/keys.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import {
  assignmentCodec,
  backupJobCodec,
  nodeCodec,
  objectCodec,
  placementCodec,
  vmIntentCodec,
} from "../records/codecs.ts";
import { applyControlWrites, type BatchOutcome, type ControlWrite } from "../writes/control-batch.ts";
import type { Answered, Operation } from "../writes/operations.ts";
import { type PlacementWrite, toPlacementWrite, toVolumeWrite, type VmRecords } from "../writes/placement-write.ts";
import { withoutQuotas } from "../writes/quota-gate.ts";
import { putRecord, readRecord } from "../writes/transaction-parts.ts";
import { changeVmOnce } from "./vm-repository.ts";
import { distrustApplies } from "./apply-repository.ts";

export interface PlacementRequest extends Operation {
  /** The name or the ID of the VM. */
  readonly vm: string;
}

/** A node changes this much of a VM. */
export type ReportedChange = Omit<PlacementWrite, "records">;

/** Every method can throw BlixardError STORE_*. */
export interface PlacementRepository {
  /** Combines the leader's writes into few transactions. @throws BlixardError NOT_LEADER */
  apply(term: LeaderTerm, writes: readonly ControlWrite[]): Promise<BatchOutcome>;
  /**
   * Writes a user's request once for each operation ID.
   * @param verb is for messages, for example "migrate"
   * @param plan decides on the current state, and may throw to refuse
   * @throws BlixardError OPERATION_ID_REUSED
   */
  request(
    verb: string,
    operation: PlacementRequest,
    plan: () => { readonly write: PlacementWrite; readonly answer: Vm },
    options?: CallOptions,
  ): Promise<Answered<Vm>>;
  /** Each is decoded when it is read, so that the caller can pause. */
  assignmentsOf(
    nodeId: string,
    options?: CallOptions,
  ): Promise<{ readonly revision: bigint; readonly assignments: IteratorObject<VmAssignment> }>;
  /**
   * Decides on the stored records, because a node acts on the answer and a cache may be behind.
   * @returns the planned placement, or undefined if the VM has none or the plan has refused
   */
  change(
    vmId: string,
    plan: (
      placement: VmPlacement,
      records: VmRecords,
    ) => Promise<ReportedChange | undefined> | ReportedChange | undefined,
  ): Promise<VmPlacement | undefined>;
  /** Call this when the store was recovered, before it serves. */
  distrustAll(cause: Cause): Promise<void>;
}

export function createPlacementRepository(
  store: KeyValueStore,
  withinQuota = withoutQuotas(store),
): PlacementRepository {
  const change: PlacementRepository["change"] = (vmId, plan) =>
    settle(`change the placement of VM ${vmId}`, async () => {
      const records = await readRecords(store, vmId);
      const planned = records?.placement && (await plan(records.placement.value, records));
      if (records === undefined || planned === undefined) return { value: undefined };
      const { compare, operations } = toPlacementWrite({ ...planned, records });
      const isStored = operations.length === 0 || (await store.transact({ compare, success: operations })).succeeded;
      return isStored ? { value: planned.placement } : undefined;
    });

  return {
    apply: (term, writes) => applyControlWrites(store, term, writes),
    request: (verb, operation, plan, options) =>
      changeVmOnce(store, { verb, reference: operation.vm, operation, options }, (once) => {
        const { answer, write } = plan();
        const { compare, operations } = toPlacementWrite(write);
        // It takes nothing from the quotas, but the store keeps the rewritten assignment as history.
        const growth = { project: answer.intent.project, title: `VM ${answer.intent.name}`, usage: noUsage };
        return withinQuota(growth, once(answer, { compare, success: operations }), options);
      }),
    async assignmentsOf(nodeId, options) {
      const { revision, entries } = await store.range(assignmentPrefix(nodeId), options);
      return { revision, assignments: entries.values().map((entry) => assignmentCodec.decode(entry).value) };
    },
    change,
    async distrustAll(cause) {
      await keepDeletedVolumes(store);
      await distrustRestores(store);
      await distrustNodes(store);
      await distrustJobs(store, cause.timeMs);
      await distrustApplies(store, cause.timeMs);
      const { timeMs } = cause;
      for (const entry of (await store.range(kindPrefix("vms"))).entries) {
        const { id, expiry } = vmIntentCodec.decode(entry).value;
        const distrust = (stored: VmPlacement) => ({
          placement: distrustRecovered(stored, cause, expiry),
          timeMs,
        });
        if (await change(id, distrust)) continue;
        // The VM may have got its first node since.
        const placement = distrustRecovered(newPlacement(id, timeMs), cause);
        await store.transact({ compare: [], success: [putRecord(placementKey(id), placementCodec, placement)] });
      }
    },
  };
}

/** A user may have restored them since the snapshot, so they stay in the trash until they are purged. */
async function keepDeletedVolumes(store: KeyValueStore): Promise<void> {
  const { entries } = await store.range(objectKey({ kind: volumeKind.name, project: TRASH, name: "" }));
  for (const entry of entries) {
    const before = objectCodec(volumeKind).decode(entry);
    const after = withData(before.value, { diskSets: expireWithOwner(dataOf(before.value).diskSets, undefined) });
    const { compare, operations } = toVolumeWrite({ before, after });
    await store.transact({ compare, success: operations });
  }
}

/**
 * A node may have changed its rule or its witnesses since the snapshot, and its guests outlive the recovery. So its VMs
 * start nowhere else until it has registered again, or is removed.
 */
async function distrustNodes(store: KeyValueStore): Promise<void> {
  for (const entry of (await store.range(kindPrefix("nodes"))).entries) {
    const node = { ...nodeCodec.decode(entry).value, guestLease: undefined };
    await store.transact({ compare: [], success: [putRecord(entry.key, nodeCodec, node)] });
  }
}

/** They may have succeeded since the snapshot, and their guests may have written new data. */
async function distrustRestores(store: KeyValueStore): Promise<void> {
  for (const entry of (await store.range(backupJobKey(""))).entries) {
    const job = backupJobCodec.decode(entry).value;
    if (job.restore === undefined || job.restore.isComplete || job.failure) continue;
    const next = { ...job, restore: { ...job.restore, mayBeComplete: true } };
    await store.transact({ compare: [], success: [putRecord(entry.key, backupJobCodec, next)] });
  }
}

async function readRecords(store: KeyValueStore, vmId: string): Promise<VmRecords | undefined> {
  const [vm, placement] = await Promise.all([
    readRecord(store, vmKey(vmId), vmIntentCodec),
    readRecord(store, placementKey(vmId), placementCodec),
  ]);
  if (vm === undefined || placement === undefined) return undefined;
  const nodeIds = new Set([...activeNodesOf(placement.value), ...placement.value.diskSets.map(({ nodeId }) => nodeId)]);
  const found = await Promise.all(
    nodeIds.values().map(async (nodeId) => {
      const assignment = await readRecord(store, assignmentKey(nodeId, vmId), assignmentCodec);
      return assignment === undefined ? [] : [[nodeId, assignment] as const];
    }),
  );
  return { vm, placement, assignments: new Map(found.flat()) };
}
