/**
 * Status of VMs, reported by their nodes. Only its own node writes a status, but reports can arrive through any server,
 * late and out of order. The newest one wins, by the run of the daemon and the number of the report.
 *
 * A report compares the revision of the previous one (as the caller knows it, or read after the first conflict), so that
 * a delayed write cannot overwrite a newer one. A report needs the node's assignment, so no node reports for the VMs of
 * others, and nothing is left after a deletion. Reports of orphans are accepted while they have no assignment.
 */
import { isOutdated } from "#model/vm/vm-placement.ts";
import type { VmStatus } from "#model/vm/vm.ts";
import type { ReportedVmStatus, ReportOrder } from "#wire/vm-status-codec.ts";
import { earlierExits } from "#model/vm/vm-history.ts";
import { carryUnknown } from "#wire/unknown-fields.ts";
import { settle } from "../kv/compare-and-swap.ts";
import { assignmentKey, livenessKey, statusKey, statusPrefix } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { leaseHolderCodec, vmStatusCodec } from "../records/codecs.ts";
import type { Versioned } from "../records/record-codec.ts";
import { absent, deleteKey, getKey, putRecord, unchanged } from "../writes/transaction-parts.ts";

type NodeReport = VmStatus & { readonly nodeId: string };

export interface StatusRepository {
  /**
   * `status.nodeId` is the reporting node. Resolves with the revision of the stored report, which is a newer one if
   * this one is late. Undefined: it was dropped because the node does not have the VM.
   * @throws BlixardError STORE_*
   */
  report(status: NodeReport, order: ReportOrder, options?: CallOptions): Promise<bigint | undefined>;
  /** All statuses of the node in the store. Each is decoded when it is read, so that the caller can pause. */
  list(nodeId: string, options?: CallOptions): Promise<IteratorObject<VmStatus>>;
}

/** @param lastReport from a cache. It may be out of date */
export function createStatusRepository(
  store: KeyValueStore,
  lastReport: (nodeId: string, vmId: string) => Versioned<ReportedVmStatus> | undefined = () => undefined,
): StatusRepository {
  /** Returns whether the stored report is newer than this one. */
  async function isOvertaken(last: ReportedVmStatus, status: NodeReport, order: ReportOrder, options?: CallOptions) {
    const stored = last.order;
    // This comes before the epoch, which goes back when the store is recovered.
    if (stored?.instanceId === order.instanceId) return stored.sequence >= order.sequence;
    // Of two runs of the daemon, the one that registered last is newer.
    const entry = await store.get(livenessKey(status.nodeId), options);
    const holder = entry && leaseHolderCodec.decode(entry).value.instanceId;
    if (holder === order.instanceId) return false;
    return (holder !== undefined && holder === stored?.instanceId) || isOutdated(status, last.epoch);
  }

  return {
    report(status, order, options) {
      const key = statusKey(status.nodeId, status.vmId);
      let last = lastReport(status.nodeId, status.vmId);
      return settle(`report the status of VM ${status.vmId}`, async () => {
        if (last !== undefined && (await isOvertaken(last.value, status, order, options))) {
          return { value: last.modRevision };
        }
        // The placement has the exits from the VM's earlier times on this node.
        const isSamePlacement = last !== undefined && !isOutdated(last.value, status.epoch);
        const earlier = earlierExits(isSamePlacement ? last?.value : undefined, status.lastExit);
        const next = carryUnknown(last?.value, {
          ...status,
          order,
          ...(earlier.length === 0 ? {} : { earlierExits: earlier }),
        });
        const isOrphan = status.orphan !== undefined;
        const owner = assignmentKey(status.nodeId, status.vmId);
        const result = await store.transact(
          {
            compare: [isOrphan ? absent(owner) : { kind: "exists", key: owner }, unchanged(key, last)],
            success: [isOrphan && status.removed ? deleteKey(key) : putRecord(key, vmStatusCodec, next)],
            failure: [key, owner].map(getKey),
          },
          options,
        );
        if (result.succeeded) return { value: result.revision };
        const [statusEntry, ownerEntry] = result.gets;
        if ((ownerEntry === undefined) !== isOrphan) return { value: undefined };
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
