/**
 * Status of VMs, reported by their nodes. Only its own node writes a status, but reports can arrive through any server,
 * late and out of order. The newest one wins, by the epoch of the placement, the run of the daemon, and the number of
 * the report.
 *
 * A report compares the revision of the previous one (as the caller knows it, or read after the first conflict), so that
 * a delayed write cannot overwrite a newer one. A report needs the node's assignment, so no node reports for the VMs of
 * others, and nothing is left after a deletion. Reports of orphans are accepted while they have no assignment.
 */
import type { VmStatus } from "#model/vm/vm.ts";
import { isOutdated } from "#model/vm/vm-epoch.ts";
import type { ReportedVmStatus, ReportOrder } from "#wire/vm-status-codec.ts";
import { earlierExits } from "#model/vm/vm-history.ts";
import { carryUnknown } from "#wire/unknown-fields.ts";
import { settle } from "../kv/compare-and-swap.ts";
import { assignmentKey, livenessKey, statusKey, statusPrefix, vmKey } from "../kv/keys.ts";
import type { CallOptions, Compare, KeyValueStore } from "../kv/key-value-store.ts";
import { leaseHolderCodec } from "../records/node-codec.ts";
import type { Versioned } from "../records/record-codec.ts";
import { vmStatusCodec } from "../records/vm-status-codec.ts";
import { absent, deleteKey, putRecord, unchanged } from "../writes/transaction-parts.ts";

export interface StatusRepository {
  /**
   * `status.nodeId` is the reporting node. Resolves with the revision of the stored report, which is a newer one if
   * this one is late. Undefined: it was dropped because the node does not have the VM.
   * @throws BlixardError STORE_*
   */
  report(
    status: VmStatus & { readonly nodeId: string },
    order: ReportOrder,
    options?: CallOptions,
  ): Promise<bigint | undefined>;
  /** All statuses of the node in the store. Each is decoded when it is read, so that the caller can pause. */
  list(nodeId: string, options?: CallOptions): Promise<IteratorObject<VmStatus>>;
}

/** @param lastReport from a cache. It may be out of date */
export function createStatusRepository(
  store: KeyValueStore,
  lastReport: (nodeId: string, vmId: string) => Versioned<ReportedVmStatus> | undefined = () => undefined,
): StatusRepository {
  /** Whether the stored report is newer than this one. */
  async function isOvertaken(
    nodeId: string,
    last: ReportedVmStatus | undefined,
    status: VmStatus,
    order: ReportOrder,
    options: CallOptions | undefined,
  ): Promise<boolean> {
    if (last === undefined) return false;
    // An orphan has no epoch, because it has no placement.
    if (last.epoch !== 0 && status.epoch !== 0 && last.epoch !== status.epoch) return isOutdated(status, last.epoch);
    const stored = last.order;
    if (stored === undefined) return false;
    if (stored.instanceId === order.instanceId) return stored.sequence >= order.sequence;
    // Of two runs of the daemon, the one that registered last is newer.
    const holder = await store.get(livenessKey(nodeId), options);
    return holder !== undefined && leaseHolderCodec.decode(holder).value.instanceId === stored.instanceId;
  }

  return {
    report(status, order, options) {
      const key = statusKey(status.nodeId, status.vmId);
      let last = lastReport(status.nodeId, status.vmId);
      return settle(`report the status of VM ${status.vmId}`, async () => {
        if (last !== undefined && (await isOvertaken(status.nodeId, last.value, status, order, options))) {
          return { value: last.modRevision };
        }
        // The placement has the exits from the VM's earlier times on this node.
        const isSameLife = last !== undefined && !isOutdated(last.value, status.epoch);
        const earlier = earlierExits(isSameLife ? last?.value : undefined, status.lastExit);
        const next = carryUnknown(last?.value, {
          ...status,
          order,
          ...(earlier.length === 0 ? {} : { earlierExits: earlier }),
        });
        const isOrphan = status.orphan !== undefined;
        const owners = ownerKeysOf(status);
        const result = await store.transact(
          {
            compare: [
              ...owners.map((owner): Compare => (isOrphan ? absent(owner) : { kind: "exists", key: owner })),
              unchanged(key, last),
            ],
            success: [isOrphan && status.removed ? deleteKey(key) : putRecord(key, vmStatusCodec, next)],
            failure: [key, ...owners].map((each) => ({ kind: "get", key: each })),
          },
          options,
        );
        if (result.succeeded) return { value: result.revision };
        const [statusEntry, ...ownerEntries] = result.gets;
        if (ownerEntries.some((entry) => (entry === undefined) !== isOrphan)) return { value: undefined };
        last = statusEntry === undefined ? undefined : vmStatusCodec.decode(statusEntry);
        return undefined;
      });
    },
    async list(nodeId, options) {
      const { entries } = await store.range(statusPrefix(nodeId), options);
      return entries.values().map((entry) => vmStatusCodec.decode(entry).value);
    },
  };
}

/** The keys that must exist for this report. For that of an orphan, they must be absent. */
function ownerKeysOf({ nodeId, vmId, removed, orphan }: VmStatus & { readonly nodeId: string }): readonly string[] {
  const assignment = assignmentKey(nodeId, vmId);
  // A removal belongs to the assignment that requested it. The VM may have moved to another node, and ended there.
  return removed || orphan !== undefined ? [assignment] : [assignment, vmKey(vmId)];
}
