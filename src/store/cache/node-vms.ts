/** Indexes each node's assignment for each VM, and the status that the node last reported for it. */
import { setIn, setOrDelete } from "#base/maps.ts";
import { isOutdated } from "#model/vm/vm-placement.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { ReportedVmStatus } from "#wire/vm-status-codec.ts";
import { statusKey } from "../kv/keys.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import { assignmentCodec, vmStatusCodec } from "../records/codecs.ts";
import type { Versioned } from "../records/record-codec.ts";
import type { DecodeRecord } from "./shared-values.ts";
import type { Orphan, StoreView } from "./store-view.ts";

/** The outer key is the node's ID, and the inner one the VM's. */
type Table<T> = Map<string, Map<string, Versioned<T>>>;

const noRecords: ReadonlyMap<string, never> = new Map<string, never>();

export function createNodeVms(decode: DecodeRecord) {
  const assignments: Table<VmAssignment> = new Map();
  const statuses: Table<ReportedVmStatus> = new Map();
  const orphans = new Map<string, Orphan>();
  /** These nodes have an assignment or a status of each VM. */
  const holders = new Map<string, readonly string[]>();

  function updateHolders(nodeId: string, vmId: string): void {
    const known = holders.get(vmId) ?? [];
    const holds = assignments.get(nodeId)?.has(vmId) === true || statuses.get(nodeId)?.has(vmId) === true;
    if (holds === known.includes(nodeId)) return;
    // The array of a spread would have room for 17 nodes.
    const next = holds ? known.concat(nodeId) : known.filter((other) => other !== nodeId);
    setOrDelete(holders, vmId, next.length === 0 ? undefined : next);
  }

  function hasRemoved(nodeId: string, vmId: string): boolean {
    const status = statuses.get(nodeId)?.get(vmId)?.value;
    const { role = "former", epoch = 0 } = assignments.get(nodeId)?.get(vmId)?.value ?? {};
    return role === "former" && status?.removed === true && !isOutdated(status, epoch);
  }

  return {
    view: {
      assignment: (nodeId, vmId) => assignments.get(nodeId)?.get(vmId),
      assignmentsOf: (nodeId) => assignments.get(nodeId) ?? noRecords,
      status: (nodeId, vmId) => statuses.get(nodeId)?.get(vmId),
      hasRemoved,
      nodeIdsHolding: (vmId) => holders.get(vmId) ?? [],
      orphans: () => orphans.values().filter(({ nodeId, vmId }) => assignments.get(nodeId)?.has(vmId) !== true),
    } satisfies Partial<StoreView>,
    setAssignment(nodeId: string, vmId: string, entry: KeyValue | undefined): void {
      setIn(assignments, nodeId, vmId, entry && decode(assignmentCodec, entry));
      updateHolders(nodeId, vmId);
    },
    setStatus(nodeId: string, vmId: string, entry: KeyValue | undefined): void {
      const status = entry && decode(vmStatusCodec, entry);
      setIn(statuses, nodeId, vmId, status);
      updateHolders(nodeId, vmId);
      const key = entry?.key ?? statusKey(nodeId, vmId);
      if (status?.value.orphan === undefined) orphans.delete(key);
      else orphans.set(key, { ...status.value, nodeId });
    },
  };
}
