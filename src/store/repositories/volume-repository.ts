/** Where the data of volumes is. The leader and nodes change it, together with the disks in the specs of VMs. */
import { type ObjectName, nameOf } from "#kinds/kind.ts";
import { linksOfVm } from "#kinds/vm-links.ts";
import { findFile, volumeKind, type VolumeObject } from "#kinds/volume.ts";
import { followFileReport, followVmReport } from "#kinds/volume-changes.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { type VolumeChange, volumeDisksOf, type VolumeVersion } from "#model/vm/vm-volumes.ts";
import { settle } from "../kv/compare-and-swap.ts";
import type { KeyValueStore, StoreOperation } from "../kv/key-value-store.ts";
import { assignmentKey, objectKey, placementKey, usePrefix, vmKey } from "../kv/keys.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { holderCodec, objectCodec } from "../records/object-codec.ts";
import { assignmentCodec, placementCodec } from "../records/placement-codec.ts";
import type { Versioned } from "../records/record-codec.ts";
import { vmIntentCodec } from "../records/vm-codec.ts";
import { applyControlWrites, type BatchOutcome, type ControlWrite } from "../writes/control-batch.ts";
import { linkKeys } from "../writes/link-writes.ts";
import { deleteKey, putRecord, readRecord, unchanged } from "../writes/transaction-parts.ts";

export interface VolumeWrite {
  readonly before: Versioned<VolumeObject>;
  /** Undefined: nothing is left of it. */
  readonly after: VolumeObject | undefined;
  /** The VM that uses it. */
  readonly vm?:
    | {
        readonly before: Versioned<VmIntent>;
        readonly placement: Versioned<VmPlacement> | undefined;
        readonly after: VmIntent;
      }
    | undefined;
}

export interface VolumeRepository {
  /** @throws BlixardError NOT_LEADER, STORE_* */
  apply(term: LeaderTerm, writes: readonly VolumeWrite[]): Promise<BatchOutcome>;
  /** Whether the node may act on the change. Repeating it has no further effect. @throws BlixardError STORE_* */
  change(volume: ObjectName, nodeId: string, change: VolumeChange): Promise<boolean>;
}

export function createVolumeRepository(store: KeyValueStore): VolumeRepository {
  /** Whether the node was told to make this file from a VM's disk. A cache may be behind, and a refusal would lose it. */
  async function releases(name: ObjectName, nodeId: string, { volumeId, version }: VolumeVersion): Promise<boolean> {
    const [use] = (await store.range(usePrefix(name), { limit: 1 })).entries;
    if (use === undefined) return false;
    const assignment = await readRecord(
      store,
      assignmentKey(nodeId, holderCodec.decode(use).value.id),
      assignmentCodec,
    );
    const disks = assignment === undefined ? [] : volumeDisksOf(assignment.value.spec);
    return disks.some(
      ({ volume }) => volume.id === volumeId && volume.state === "released" && volume.timeMs === version,
    );
  }

  async function plan(name: ObjectName, nodeId: string, change: VolumeChange): Promise<VolumeWrite | undefined> {
    const before = await readRecord(store, objectKey(name), objectCodec(volumeKind));
    if (before?.value.metadata.id !== change.volumeId) return undefined;
    if (!("vmId" in change)) {
      const isNew = change.kind === "stored" && findFile(before.value, nodeId, change.version) === undefined;
      // The leader records every other file before a node makes it.
      if (isNew && !(await releases(name, nodeId, change))) return undefined;
      return { before, after: followFileReport(before.value, nodeId, change) };
    }
    const vm = await readRecord(store, vmKey(change.vmId), vmIntentCodec);
    const placement = await readRecord(store, placementKey(change.vmId), placementCodec);
    if (vm === undefined || placement === undefined) return undefined;
    const next = followVmReport(before.value, { intent: vm.value, placement: placement.value }, nodeId, change);
    return next && { before, after: next.volume, vm: { before: vm, placement, after: next.intent } };
  }

  return {
    apply: (term, writes) => applyControlWrites(store, term, writes.values().map(toControlWrite)),
    change: (name, nodeId, change) =>
      settle(`change volume ${name.name}`, async () => {
        const write = await plan(name, nodeId, change);
        if (write === undefined) return { value: false };
        const { compare, operations } = toControlWrite(write);
        return (await store.transact({ compare, success: operations })).succeeded ? { value: true } : undefined;
      }),
  };
}

function toControlWrite({ before, after, vm }: VolumeWrite): ControlWrite {
  const key = objectKey(nameOf(volumeKind, before.value));
  const compare = [unchanged(key, before)];
  const operations: StoreOperation[] = [];
  if (after === undefined) operations.push(deleteKey(key));
  else if (after !== before.value) operations.push(putRecord(key, objectCodec(volumeKind), after));
  if (vm !== undefined) {
    const { id } = vm.after;
    compare.push(unchanged(vmKey(id), vm.before), unchanged(placementKey(id), vm.placement));
    const kept = new Set(linkKeys(id, linksOfVm(vm.after)));
    const released = linkKeys(id, linksOfVm(vm.before.value)).filter((link) => !kept.has(link));
    if (vm.after !== vm.before.value) operations.push(putRecord(vmKey(id), vmIntentCodec, vm.after));
    operations.push(...released.map(deleteKey));
  }
  return { id: before.value.metadata.id, compare, operations };
}
