/** Records how VMs change in the store, and checks that no request takes a project beyond its quota. */
import { projectKind } from "#kinds/project.ts";
import type { Vm } from "#model/vm/vm.ts";
import { currentMigration, MIGRATION_FAILED } from "#model/vm/vm-migration.ts";
import { volumesOf } from "#model/vm/vm-volumes.ts";
import type { SimulatedCluster } from "../world/cluster.ts";

export function checkStore(cluster: SimulatedCluster): void {
  const { history } = cluster;
  const descriptions = new Map<string, string>();
  const vmCounts = new Map<string, number>();

  function checkQuotas(): void {
    const view = cluster.view();
    for (const { metadata, spec } of view.objects(projectKind)) {
      const count = [...view.vmsByName(metadata.name)].length;
      const hasGrown = count > (vmCounts.get(metadata.name) ?? count);
      vmCounts.set(metadata.name, count);
      if (hasGrown && view.usageOf(metadata.name).vmCount > (spec.maxVms ?? Infinity))
        history.violate(`project ${metadata.name} has got VM number ${count}, above its quota`, metadata.name);
    }
  }

  cluster.observers.add({
    onStoreChanged(vmIds) {
      for (const vmId of vmIds) {
        const vm = cluster.view().vm(vmId);
        const description = vm === undefined ? "has no record" : describeVm(vm);
        if (description !== descriptions.get(vmId)) history.record("state", `VM ${vmId} ${description}`);
        descriptions.set(vmId, description);
      }
      checkQuotas();
    },
  });
}

function describeVm({ intent, placement, status }: Vm): string {
  const { diskCopy, nodeId, epoch } = placement ?? {};
  const parts = [
    `(${intent.name}) should be ${intent.desiredState}, is ${status.state} (${status.reason}) on ${nodeId}@${epoch}`,
    currentMigration(placement) && `moves to ${placement?.migration?.toNodeId}`,
    status.reason === MIGRATION_FAILED && placement?.migration?.failure,
    diskCopy && `copy ${diskCopy.state} on ${diskCopy.toNodeId}@${diskCopy.epoch}`,
    ...(placement?.diskSets ?? []).map((set) => `${set.state} ${set.id} on ${set.nodeId}`),
    ...volumesOf({ intent, placement }).map(({ name, volume }) => `${name}=${volume.id} ${volume.state}`),
  ];
  return parts.filter(Boolean).join(", ");
}
