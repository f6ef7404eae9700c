/** The leader cannot take back the order to delete a disk set. So the checker judges it by what was known at that time. */
import { dataOf, userOf, volumeKind } from "#kinds/declared/volume.ts";
import type { DiskSet } from "#disks/rules/disk-set.ts";
import type { SimulatedCluster } from "../world/cluster.ts";

export interface DeletionOrders {
  /**
   * Returns the nodes that were alive and had the disk's current data when the cluster gave this file up.
   * @param key is that of the disk in the ledger
   */
  successorsOf(key: string, nodeId: string, path: string): readonly string[];
}

export function followDeletionOrders(cluster: SimulatedCluster): DeletionOrders {
  const orders = new Map<string, { readonly set: DiskSet; readonly successors: readonly string[] }>();
  /** The idle sets of a VM keep the file of a volume that has left it, but nothing relies on that file any more. */
  const departures = new Map<string, { readonly vmId: string; successors?: readonly string[] }>();

  function record(sets: readonly DiskSet[], ofUser: readonly DiskSet[] = []): void {
    for (const set of sets) {
      const key = `${set.nodeId} ${set.id}`;
      if (set.state !== "obsolete") orders.delete(key);
      else orders.getOrInsertComputed(key, () => ({ set, successors: aliveHoldersOf([...sets, ...ofUser]) }));
    }
  }

  function aliveHoldersOf(sets: readonly DiskSet[]): readonly string[] {
    const current = sets.filter(({ state, nodeId }) => state === "current" && cluster.view().node(nodeId)?.alive);
    return current.map(({ nodeId }) => nodeId);
  }

  cluster.observers.add({
    onStoreChanged(vmIds) {
      const view = cluster.view();
      for (const vmId of vmIds) record(view.placements.get(vmId)?.value.diskSets ?? []);
      for (const volume of view.objects(volumeKind)) {
        const { diskSets, vmId } = dataOf(volume);
        record(diskSets, userOf(view, volume)?.vm.placement?.diskSets);
        const departure = departures.get(volume.metadata.id);
        if (vmId !== "") departures.set(volume.metadata.id, { vmId });
        else if (departure !== undefined) departure.successors ??= aliveHoldersOf(diskSets);
      }
    },
  });
  return {
    successorsOf(key, nodeId, path) {
      const departure = departures.get(key);
      if (departure?.successors !== undefined && path.includes(departure.vmId)) return departure.successors;
      return orders.values().find(({ set }) => set.nodeId === nodeId && path.includes(set.id))?.successors ?? [];
    },
  };
}
