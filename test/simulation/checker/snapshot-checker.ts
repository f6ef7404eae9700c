/** Checks that a complete copy has every snapshot of its VM. Otherwise, only a restore after a failover would show that. */
import { completeDiskCopy } from "#disks/rules/disk-copy.ts";
import type { StoredDisk } from "#runtime/simulated/simulated-host.ts";
import type { SimulatedCluster } from "../world/cluster.ts";

export function checkCopiedSnapshots(cluster: SimulatedCluster): void {
  for (const { intent, placement, status } of cluster.view().vms()) {
    const copyNodeId = completeDiskCopy(placement)?.toNodeId;
    if (copyNodeId === undefined || status.snapshots.length === 0) continue;
    const copies = disksOn(cluster, copyNodeId, intent.id);
    for (const { path, snapshots } of disksOn(cluster, placement?.nodeId, intent.id)) {
      const copy = copies.find((each) => each.path === path);
      const lacking = snapshots().find((name) => copy?.snapshots().includes(name) === false);
      if (lacking !== undefined)
        cluster.history.violate(`the complete copy of ${path} on ${copyNodeId} lacks snapshot ${lacking}`, intent.id);
    }
  }
}

function disksOn({ machines }: SimulatedCluster, nodeId: string | undefined, vmId: string): readonly StoredDisk[] {
  const disks = machines.find(({ id }) => id === nodeId)?.host.storedDisks() ?? [];
  return disks.filter(({ path }) => path.startsWith(`vms/${vmId}/`));
}
