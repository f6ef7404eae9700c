/** Decides whether the settings of a VM can change now. Pure. */
import { isDeepStrictEqual } from "node:util";
import { currentDiskCopy, mayStartElsewhere } from "#model/vm/disk-copy.ts";
import { BlixardError } from "#base/errors.ts";
import type { NodeResources } from "#model/cluster/node.ts";
import { parseVmNetwork } from "#model/vm/vm-network.ts";
import { resourcesOf } from "#model/cluster/vm-resources.ts";
import { applyVmChanges, changedFields, requireGrowth, type VmChanges } from "#model/vm/vm-update.ts";
import { vmFields } from "#model/vm/vm-fields.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { VmSettings } from "#model/vm/vm-intent.ts";
import { fitToImage } from "#model/image/vm-from-image.ts";
import { isSuspended, stateConflict } from "./operation-legality.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import type { SchedulableNode } from "../scheduler/nodes-and-vms.ts";
import { createPlacementPlanner } from "../scheduler/plan-placements.ts";

/** The new settings. @throws BlixardError INVALID_ARGUMENT, VM_STATE_CONFLICT */
export function planVmUpdate(view: StoreView, vm: Vm, changes: VmChanges): VmSettings {
  const { intent, placement } = vm;
  if (intent.desiredState === "deleted") throw stateConflict("update", vm);
  requireExpectedNetwork(intent, changes);
  // An image cannot be deleted while a VM uses it.
  const image = view.images.get(intent.spec.image)?.value;
  if (image === undefined)
    throw new BlixardError("IMAGE_NOT_FOUND", `image ${intent.spec.image} of VM ${intent.name} is unknown`);
  const next = fitToImage(applyVmChanges(intent, changes), image);
  requireGrowth("spec.diskSizeBytes", intent.imageDiskBytes, next.imageDiskBytes);
  const field = [...changedFields(changes)].find((name) => name !== "labels");
  // A VM without a node does not run, and is placed with its new settings.
  if (field === undefined || placement?.nodeId === undefined) return next;
  requireStopped(vm, vmFields[field].title);
  if (vm.status.snapshots.length > 0 && mayStartElsewhere(next.spec)) throw wouldLoseSnapshots(vm);
  const nodeIds = [placement.nodeId, currentDiskCopy(placement)?.toNodeId].filter((id) => id !== undefined);
  for (const nodeId of nodeIds) requireRoom(view, { ...intent, ...next }, nodeId);
  return next;
}

/** The update would otherwise undo a change that its caller has not seen. */
function requireExpectedNetwork({ name, spec }: VmIntent, { expectedNetwork }: VmChanges): void {
  if (expectedNetwork === undefined) return;
  const expected = parseVmNetwork(expectedNetwork, "expectedNetwork");
  if (isDeepStrictEqual(expected, parseVmNetwork(spec.network, "spec.network"))) return;
  throw new BlixardError("VM_STATE_CONFLICT", `another request has changed the network of VM ${name} in the meantime`, {
    field: "expectedNetwork",
    hint: `This update has changed nothing. Check the network with \`blixard vm get ${name}\`, then repeat the update.`,
  });
}

/**
 * A running guest could not follow the change, and a suspended one could not continue. The node itself must have reported
 * that no guest runs: with another `onNodeLoss`, one could otherwise run twice.
 */
function requireStopped(vm: Vm, setting: string): void {
  const { intent, status } = vm;
  const { name } = intent;
  const suspended = isSuspended(vm);
  const staysStopped = intent.desiredState === "stopped" && status.observedGeneration >= intent.generation;
  if (status.state === "stopped" && staysStopped && !suspended) return;
  const state = suspended ? "suspended" : status.state === "stopped" ? "about to start" : status.state;
  const stop = `\`blixard vm stop ${name} --wait\``;
  throw new BlixardError("VM_STATE_CONFLICT", `cannot change "${setting}" of VM ${name}: it is ${state}`, {
    field: "vm",
    hint: suspended
      ? `Its saved memory needs the settings that it has. Continue it with \`blixard vm resume ${name} --wait\`, and stop it with ${stop}. If it cannot continue, \`blixard vm restart ${name}\` gives up its memory.`
      : `Stop it first with ${stop}. Only its labels can change before that.`,
  });
}

function wouldLoseSnapshots({ intent: { name }, status: { snapshots } }: Vm): BlixardError {
  const message = `VM ${name} could start on another node, without its snapshots: ${snapshots.join(", ")}`;
  return new BlixardError("VM_STATE_CONFLICT", message, {
    field: "vm",
    hint: `Let it stay on its node. Or delete them first: \`blixard vm snapshot delete ${name} ${snapshots[0]}\`.`,
  });
}

/** A VM keeps its node, so it must fit there together with the other VMs. */
function requireRoom(view: StoreView, next: VmIntent, nodeId: string): void {
  const current = view.intents.get(next.id)?.value ?? next;
  const snapshot = placementSnapshot(view, [current], Number.POSITIVE_INFINITY);
  const nodes = snapshot.nodes.filter(({ id }) => id === nodeId).map((node) => withoutVm(node, current));
  const wanted = { ...pendingOf(view, next), leavingNodeIds: [], reservedNodeId: undefined };
  const { refusals } = createPlacementPlanner({ ...snapshot, nodes }).place(wanted);
  if (refusals.length === 0) return;
  const reasons = refusals.map(({ message }) => message).join("; ");
  throw new BlixardError("VM_STATE_CONFLICT", `VM ${next.name} cannot run with these settings: ${reasons}`, {
    field: "spec",
    hint: `It keeps its node, ${nodeId}. \`blixard node list\` shows what is free there.`,
  });
}

function withoutVm(node: SchedulableNode, vm: VmIntent): SchedulableNode {
  const own = resourcesOf(vm);
  const { stopped } = node;
  return {
    ...node,
    alive: true,
    cordoned: false,
    allocated: subtract(node.allocated, own),
    stopped: {
      ...subtract(stopped, own),
      vmCount: stopped.vmCount - 1,
      vmNames: stopped.vmNames.filter((name) => name !== vm.name),
    },
  };
}

function subtract(from: NodeResources, part: NodeResources): NodeResources {
  return {
    vcpus: from.vcpus - part.vcpus,
    memoryBytes: from.memoryBytes - part.memoryBytes,
    diskBytes: from.diskBytes - part.diskBytes,
  };
}
