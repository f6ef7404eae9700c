/** What each node was told to do with each VM, and what it last reported about it. */
import type { VmAssignment, VmStatus } from "#model/vm/vm.ts";
import { isOutdated } from "#model/vm/vm-epoch.ts";
import type { ReportedVmStatus } from "#wire/vm-status-codec.ts";
import { statusKey } from "../kv/keys.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import { assignmentCodec } from "../records/placement-codec.ts";
import type { Versioned } from "../records/record-codec.ts";
import { vmStatusCodec } from "../records/vm-status-codec.ts";
import type { DecodeRecord } from "./shared-values.ts";
import type { StoreView } from "./store-view.ts";

export type NodeVmsView = Pick<
  StoreView,
  "assignment" | "assignmentsOf" | "status" | "hasRemoved" | "hasNothingOf" | "nodeIdsHolding"
>;

export interface NodeVms {
  readonly view: NodeVmsView;
  /** Reports of VMs that their nodes keep without an assignment. */
  readonly orphans: ReadonlyMap<string, VmStatus>;
  /** @throws BlixardError STORE_CORRUPT; then nothing has changed */
  putAssignment(nodeId: string, vmId: string, entry: KeyValue): void;
  deleteAssignment(nodeId: string, vmId: string): void;
  /** @throws BlixardError STORE_CORRUPT; then nothing has changed */
  putStatus(nodeId: string, vmId: string, entry: KeyValue): void;
  deleteStatus(nodeId: string, vmId: string): void;
}

/** By node ID, then by VM ID. */
type Table<T> = Map<string, Map<string, Versioned<T>>>;

const noRecords: ReadonlyMap<string, never> = new Map<string, never>();

export function createNodeVms(decode: DecodeRecord): NodeVms {
  const assignments: Table<VmAssignment> = new Map();
  const statuses: Table<ReportedVmStatus> = new Map();
  const orphans = new Map<string, VmStatus>();
  /** By VM: the nodes with an assignment or a status. */
  const holders = new Map<string, readonly string[]>();

  function set<T>(table: Table<T>, nodeId: string, vmId: string, value: Versioned<T>): void {
    table.getOrInsertComputed(nodeId, () => new Map<string, Versioned<T>>()).set(vmId, value);
    updateHolders(nodeId, vmId);
  }

  function remove<T>(table: Table<T>, nodeId: string, vmId: string): void {
    const records = table.get(nodeId);
    records?.delete(vmId);
    if (records?.size === 0) table.delete(nodeId);
    updateHolders(nodeId, vmId);
  }

  function updateHolders(nodeId: string, vmId: string): void {
    const known = holders.get(vmId) ?? [];
    const holds = assignments.get(nodeId)?.has(vmId) === true || statuses.get(nodeId)?.has(vmId) === true;
    if (holds === known.includes(nodeId)) return;
    // Not a spread, whose array would have room for 17 nodes.
    const next = holds ? known.concat(nodeId) : known.filter((other) => other !== nodeId);
    if (next.length === 0) holders.delete(vmId);
    else holders.set(vmId, next);
  }

  function hasRemoved(nodeId: string, vmId: string): boolean {
    const status = statuses.get(nodeId)?.get(vmId)?.value;
    const epoch = assignments.get(nodeId)?.get(vmId)?.value.epoch ?? 0;
    return status?.removed === true && !isOutdated(status, epoch);
  }

  return {
    view: {
      assignment: (nodeId, vmId) => assignments.get(nodeId)?.get(vmId),
      assignmentsOf: (nodeId) => assignments.get(nodeId) ?? noRecords,
      status: (nodeId, vmId) => statuses.get(nodeId)?.get(vmId),
      hasRemoved,
      hasNothingOf: (nodeId, vmId) =>
        hasRemoved(nodeId, vmId) && statuses.get(nodeId)?.get(vmId)?.value.setAsideDisks === undefined,
      nodeIdsHolding: (vmId) => holders.get(vmId) ?? [],
    },
    orphans,
    putAssignment: (nodeId, vmId, entry) => set(assignments, nodeId, vmId, decode(assignmentCodec, entry)),
    deleteAssignment: (nodeId, vmId) => remove(assignments, nodeId, vmId),
    putStatus(nodeId, vmId, entry) {
      const status = decode(vmStatusCodec, entry);
      set(statuses, nodeId, vmId, status);
      if (status.value.orphan === undefined) orphans.delete(entry.key);
      else orphans.set(entry.key, status.value);
    },
    deleteStatus(nodeId, vmId) {
      remove(statuses, nodeId, vmId);
      orphans.delete(statusKey(nodeId, vmId));
    },
  };
}
