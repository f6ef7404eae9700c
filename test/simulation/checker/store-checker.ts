/**
 * Records how VMs change in the store. It checks that no request takes a project beyond its quota, and that neither a
 * drain nor a migration ends a complete copy without need.
 */
import { projectKind } from "#kinds/declared/project.ts";
import { hasStopped, type Node } from "#model/cluster/node.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { completeDiskCopy, isInDoubt } from "#disks/rules/disk-copy.ts";
import type { VmDiskCopy } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import { currentMigration, MIGRATION_FAILED } from "#model/vm/vm-migration.ts";
import { volumesOf } from "#disks/rules/vm-volumes.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { SimulatedCluster } from "../world/cluster.ts";

/** A server may decide on a view that is this old. */
const LAG_MS = 60_000;

export function checkStore(cluster: SimulatedCluster): void {
  const { history } = cluster;
  const descriptions = new Map<string, string>();
  const vmCounts = new Map<string, number>();
  const completeCopies = new Map<string, VmDiskCopy | undefined>();
  /** Says when there last was a reason to end the copy of each VM. */
  const excuses = new Map<string, { drainMs: number; migrationMs: number }>();

  function checkCopy(vm: Vm): void {
    const { id } = vm.intent;
    const before = completeCopies.get(id);
    const after = vm.placement?.diskCopy;
    completeCopies.set(id, completeDiskCopy(vm.placement));
    if (before === undefined || after?.state !== "ended") return;
    const { drainMs = 0, migrationMs = 0 } = excuses.get(id) ?? {};
    const excuseMs = after.reason.includes("drained")
      ? drainMs
      : after.reason.includes("migration")
        ? migrationMs
        : Infinity;
    if (cluster.clock.now() - excuseMs > LAG_MS)
      history.violate(`the complete copy of VM ${id} has ended without need: ${after.reason}`, id);
  }

  function noteExcuses(): void {
    const view = cluster.view();
    for (const [vmId, copy] of completeCopies) {
      const vm = copy && view.vm(vmId);
      if (copy === undefined || vm === undefined) continue;
      const excuse = excuses.getOrInsert(vmId, { drainMs: 0, migrationMs: 0 });
      const isAway = view.node(copy.toNodeId)?.alive !== true;
      if (isAway || isInDoubt(copy)) excuse.migrationMs = cluster.clock.now();
      if (isAway || !view.nodes().some((node) => certainlyFits(view, vm, node))) excuse.drainMs = cluster.clock.now();
    }
  }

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
      noteExcuses();
      for (const vmId of vmIds) {
        const vm = cluster.view().vm(vmId);
        const description = vm === undefined ? "has no record" : describeVm(vm);
        if (description !== descriptions.get(vmId)) history.record("state", `VM ${vmId} ${description}`);
        descriptions.set(vmId, description);
        if (vm !== undefined) checkCopy(vm);
      }
      checkQuotas();
    },
  });
}

/** It does not ask the scheduler, whose answer is what is being checked. */
function certainlyFits(view: StoreView, { intent: { spec } }: Vm, node: Node): boolean {
  const hasRules = spec.constraints.length + spec.affinity.length + spec.antiAffinity.length > 0;
  const isOpen = isAnswering(node) && !node.cordoned && !hasStopped(node) && node.driveFault === undefined;
  return isOpen && !hasRules && view.allocation(node.id).vmCount === 0;
}

function describeVm({ intent, placement, status }: Vm): string {
  const { diskCopy, nextDiskCopy: next, nodeId, epoch } = placement ?? {};
  const parts = [
    `(${intent.name}) should be ${intent.desiredState}, is ${status.state} (${status.reason}) on ${nodeId}@${epoch}`,
    currentMigration(placement) && `moves to ${placement?.migration?.toNodeId}`,
    status.reason === MIGRATION_FAILED && placement?.migration?.failure,
    diskCopy && `copy ${diskCopy.state} on ${diskCopy.toNodeId}@${diskCopy.epoch}`,
    next && `next copy ${next.state} on ${next.toNodeId}@${next.epoch} ${next.reason}`.trim(),
    ...(placement?.diskSets ?? []).map((set) => `${set.state} ${set.id} on ${set.nodeId}`),
    ...volumesOf({ intent, placement }).map(({ name, volume }) => `${name}=${volume.id} ${volume.state}`),
  ];
  return parts.filter(Boolean).join(", ");
}
