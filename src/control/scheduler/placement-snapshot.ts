/** Creates the scheduler's input from the store's view. Pure. */
import { currentDiskCopy, goodDiskCopy, nextDiskCopyOf } from "#disks/rules/disk-copy.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { needsOf } from "#model/cluster/network-support.ts";
import { findPortForOwnNetwork } from "#model/network/publication.ts";
import { hasStopped } from "#model/cluster/node.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { keepsFoundDisks } from "#disks/rules/vm-disk-sets.ts";
import { fixedPortsOf, requiredAddressesOf } from "#model/vm/vm-network.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { resourcesOfVm } from "#model/cluster/vm-resources.ts";
import { nodePairOf } from "#store/cache/node-members.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { neighbourOf } from "#store/cache/vm-index.ts";
import { MAXIMUM_NAMED_VMS, type PendingVm, type SchedulableNode } from "./nodes-and-vms.ts";
import type { PlacementSnapshot } from "./plan-placements.ts";
import { completeFilesOf, dataOf, volumeBytesBesideVms, volumeKind } from "#kinds/declared/volume.ts";
import { volumesOf } from "#disks/rules/vm-volumes.ts";

/** @param leaving VMs that will leave their nodes */
export function placementSnapshot(
  view: StoreView,
  leaving: readonly VmIntent[],
  maximumVmsPerNode: number,
): PlacementSnapshot {
  return {
    nodes: nodesOf(view),
    placed: view.neighbours,
    leaving: leaving.flatMap(({ id }) => neighbourOf(view.vm(id)) ?? []),
    maximumVmsPerNode,
    favouredNodeId: nodePairOf(view)?.serverId,
  };
}

function nodesOf(view: StoreView): readonly SchedulableNode[] {
  const volumeBytes = volumeBytesBesideVms(view);
  return view.nodes().map((node) => {
    const { id, capacity, cordoned, labels, hostAddresses, ownPorts, processor, tunnel, noTunnelReason } = node;
    const { vmCount, stopped, vcpus, memoryBytes, diskBytes } = view.allocation(id);
    return {
      id,
      capacity,
      alive: isAnswering(node) && !hasStopped(node),
      cordoned,
      labels,
      hostAddresses,
      ownPorts,
      processor,
      tunnel,
      noTunnelReason,
      driveFault: node.driveFault,
      vmCount,
      allocated: { vcpus, memoryBytes, diskBytes: diskBytes + (volumeBytes.get(id) ?? 0) },
      stopped: { ...stopped, vmNames: (project) => stoppedVmNames(view, id, project) },
    };
  });
}

/** Returns the nodes of the VM's largest volume that has data. */
function nodesWithVolumes(view: StoreView, intent: VmIntent): readonly string[] | undefined {
  return volumesOf({ intent })
    .toSorted((left, right) => right.sizeBytes - left.sizeBytes)
    .flatMap(({ volume }) => view.objectById(volumeKind, volume.id) ?? [])
    .map((volume) => completeFilesOf(dataOf(volume)).map(({ nodeId }) => nodeId))
    .find((nodeIds) => nodeIds.length > 0);
}

/** Returns only the first few names, because a refusal shows no more. Few nodes are asked for them. */
function stoppedVmNames(view: StoreView, nodeId: string, project: string): readonly string[] {
  return Iterator.from(view.vmIdsOnNode(nodeId))
    .flatMap((vmId) => {
      const vm = view.vm(vmId);
      return vm?.status.state === "stopped" && vm.intent.project === project ? [vm.intent.name] : [];
    })
    .take(MAXIMUM_NAMED_VMS)
    .toArray();
}

export function pendingOf(view: StoreView, intent: VmIntent): PendingVm {
  const placement = view.placements.get(intent.id)?.value;
  const { runsIn } = intent.spec;
  // Only a VM that had a node before can have left a copy on one.
  const isFirst = (placement?.epoch ?? 0) === 0;
  const copy = nextDiskCopyOf(placement) ?? goodDiskCopy(placement);
  const reservedNodeId = (copy ?? currentDiskCopy(placement))?.toNodeId;
  // Older disks have a directory of their own, so their node can get the VM or a copy. Otherwise, two nodes would wait for each other.
  const isLeaving = (nodeId: string): boolean =>
    nodeId !== reservedNodeId && (nodeId === placement?.nodeId || !view.hasRemoved(nodeId, intent.id));
  const leavingNodeIds = isFirst ? [] : view.nodeIdsHolding(intent.id).filter(isLeaving);
  return {
    vmId: intent.id,
    project: intent.project,
    vmName: intent.name,
    owner: intent.owner,
    ports: fixedPortsOf(intent.spec.network),
    ...resourcesOfVm({ intent, placement }),
    createTimeMs: intent.createTimeMs,
    rules: intent.spec,
    addresses: requiredAddressesOf(intent.spec.network),
    cpu: intent.spec.cpu,
    ...(runsIn !== "" && { outerVm: { name: runsIn, nodeId: view.findVm(runsIn, intent.project)?.placement?.nodeId } }),
    network: privateNetworkOf(view, intent),
    reservedNodeId,
    // To the node of the copy, only the memory has to be sent.
    preferredNodeIds: copy === undefined ? nodesWithVolumes(view, intent) : [copy.toNodeId],
    leavingNodeIds,
    foundNodeIds: leavingNodeIds.filter(
      (id) => placement && keepsFoundDisks(placement, view.status(id, intent.id)?.value),
    ),
  };
}

function privateNetworkOf(view: StoreView, { project, spec: { network } }: VmIntent): PendingVm["network"] {
  if (findPortForOwnNetwork(network) !== undefined) return { ...needsOf(true, view.nodes()), isOwnNetwork: true };
  if (network.kind !== "private") return undefined;
  return needsOf(view.object(networkKind, project, network.network)?.assigned?.encrypted === true, view.nodes());
}
