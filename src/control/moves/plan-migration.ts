/** Decides whether a running VM can move to another node without a stop, and to which one. Pure. */
import { beginDiskCopy, completeDiskCopy, endNextDiskCopy, isInDoubt, nextDiskCopyOf } from "#disks/rules/disk-copy.ts";
import { summarizeRefusals } from "#model/vm/refusal-groups.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { BlixardError } from "#base/errors.ts";
import { isVersionSuitable, minorVersionOf } from "#model/image/image.ts";
import type { Node } from "#model/cluster/node.ts";
import { findLack, isOtherClock, type Processor, processorOfGuest, TCG_CPU } from "#model/cluster/processor.ts";
import { isHaltedByDisk } from "#model/network/serving.ts";
import { nodeNotFound } from "#model/not-found.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { callOffMigration, currentMigration } from "#model/vm/vm-migration.ts";
import { nextEpoch, type VmMigration, type VmMoveReason, type VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { createPlacementPlanner } from "../scheduler/plan-placements.ts";
import { whyRuntimeCannotMove } from "#model/image/guest-runtime.ts";
import { requireSettledDisks } from "../vm/operation-legality.ts";
import { refuseIfInner } from "#model/vm/inner-vm.ts";

export interface MigrationRequest {
  /** Undefined: the node of its copy, or the one on which the VM fits best. */
  readonly toNodeId: string | undefined;
  /** Without `toNodeId`, any node but this one may be chosen. */
  readonly exceptNodeId?: string;
  readonly reason: VmMoveReason;
  readonly trace: TraceContext | undefined;
  readonly timeMs: number;
  /** It is absent if the cluster decided on the migration. */
  readonly caller?: string | undefined;
  readonly maximumVmsPerNode: number;
}

export interface PlannedMigration {
  /** The VM has this placement before the migration begins. It contains the copy to which the guest moves. */
  readonly placement: VmPlacement;
  readonly migration: VmMigration;
}

/** @throws BlixardError VM_STATE_CONFLICT, INVALID_ARGUMENT, NODE_NOT_FOUND */
export function planMigration(view: StoreView, vm: Vm, request: MigrationRequest): PlannedMigration {
  const { name } = vm.intent;
  const from = requireMovable(view, vm);
  if (request.toNodeId === from.id) {
    throw new BlixardError("INVALID_ARGUMENT", `VM ${name} is on ${from.id} already`, {
      field: "node",
      hint: "Name another node, or none: then the cluster chooses one.",
    });
  }
  const to = chooseNode(view, vm, from, request);
  if (vm.placement === undefined || vm.placement.isLeaving) throw notReady(vm);
  const { reason, timeMs, trace, caller } = request;
  const route = { fromNodeId: from.id, toNodeId: to.id, toAddress: to.apiAddress ?? "" };
  const swap = planSwap(vm.placement, from, to);
  let { placement } = vm;
  if (swap !== undefined && nextDiskCopyOf(placement)?.toNodeId !== to.id) {
    placement = endNextDiskCopy(placement, { reason: `a migration to ${to.id} began`, timeMs });
    if (placement.diskCopy?.toNodeId !== to.id) placement = beginDiskCopy(placement, route, timeMs);
  }
  const epoch = nextEpoch(placement);
  const drainTimeMs = drainTimeOf(view, from.id);
  return {
    placement,
    migration: { ...route, swap, epoch, reason, timeMs, drainTimeMs, trace, failure: "", ...(caller && { caller }) },
  };
}

/** Returns when a drain of the node was last requested, or 0. */
export function drainTimeOf(view: StoreView, nodeId: string): number {
  return view.policy(nodeId)?.events?.find(({ change }) => change === "drain")?.timeMs ?? 0;
}

/** On a copy that differs, the guest's disks would change under it. */
function planSwap(placement: VmPlacement, from: Node, to: Node): VmMigration["swap"] {
  const copy = completeDiskCopy(placement);
  if (copy === undefined || (copy.toNodeId === to.id && isInDoubt(copy))) return undefined;
  return from.apiAddress === undefined ? undefined : { fromAddress: from.apiAddress };
}

/** @throws BlixardError VM_STATE_CONFLICT if the VM does not move */
export function planCancellation({ intent: { name }, placement, status }: Vm, timeMs: number): VmPlacement {
  const migration = currentMigration(placement);
  if (placement === undefined || migration === undefined) {
    const where = status.nodeId === undefined ? "" : `; it is on ${status.nodeId}`;
    throw new BlixardError("VM_STATE_CONFLICT", `VM ${name} is not moving${where}`, {
      field: "vm",
      hint: `A move that is complete cannot be cancelled. \`blixard vm get ${name}\` shows the last one.`,
    });
  }
  const cancelled = { ...placement, migration: { ...migration, isCancelled: true } };
  return callOffMigration(cancelled, "it was cancelled on request", timeMs);
}

/** The node that has the VM. */
function requireMovable(view: StoreView, vm: Vm): Node {
  const { intent, placement, status } = vm;
  refuseIfInner("migrate", intent);
  const node = view.node(placement?.nodeId ?? "");
  const current = currentMigration(placement);
  if (current !== undefined) {
    throw new BlixardError("VM_STATE_CONFLICT", `VM ${intent.name} is moving to ${current.toNodeId} already`, {
      field: "vm",
      hint: `\`blixard vm watch ${intent.name}\` shows when it is there.`,
    });
  }
  const isAsWanted = status.observedGeneration === intent.generation && intent.desiredState === "running";
  if (node === undefined || status.state !== "running" || !isAsWanted) throw notReady(vm);
  requireSettledDisks("migrate", vm);
  requireNodeOfCopy(view, vm);
  return node;
}

/** The copy still gets every write if only its daemon is away, but it can be neither swapped nor replaced then. */
function requireNodeOfCopy(view: StoreView, { intent: { name }, placement }: Vm): void {
  const nodeId = completeDiskCopy(placement)?.toNodeId;
  if (nodeId === undefined || isAnswering(view.node(nodeId))) return;
  const message = `cannot migrate VM ${name}: ${nodeId}, which has the copy of its disks, does not answer`;
  throw new BlixardError("VM_STATE_CONFLICT", message, {
    field: "vm",
    hint: `Start ${nodeId}, or give its copies up: \`blixard node drain ${nodeId}\`.`,
  });
}

/** Only the same release certainly swaps in the same way. */
function whyCopyWouldEnd({ placement }: Vm, from: Node, to: Node): string | undefined {
  if (completeDiskCopy(placement) === undefined || from.version === to.version) return undefined;
  return `has release ${to.version}, not ${from.version}, so the VM would lose the copy of its disks`;
}

function notReady({ intent: { name, desiredState }, status }: Vm): BlixardError {
  const { state } = status;
  if (isHaltedByDisk(status)) {
    return new BlixardError("VM_STATE_CONFLICT", `cannot migrate VM ${name}: ${status.message}`, {
      field: "vm",
      hint: "A complete copy takes over by itself. Without one, repair the drive, or restore a backup: `blixard problems` names the newest.",
    });
  }
  const isDown = state === "stopped" || state === "failed";
  return new BlixardError("VM_STATE_CONFLICT", `cannot migrate VM ${name}: it is ${state}`, {
    field: "vm",
    hint:
      state === "paused"
        ? `Resume it first: \`blixard vm resume ${name}\`.`
        : isDown && desiredState !== "deleted"
          ? `Start it first: \`blixard vm start ${name}\`.`
          : `Only a running VM can be migrated; see its state: \`blixard vm get ${name}\`.`,
  });
}

function chooseNode(view: StoreView, vm: Vm, from: Node, request: MigrationRequest): Node {
  const { toNodeId, exceptNodeId, maximumVmsPerNode } = request;
  if (toNodeId !== undefined && view.node(toNodeId) === undefined) throw nodeNotFound(toNodeId);
  const { intent } = vm;
  const others = view
    .nodes()
    .filter(({ id }) => id !== from.id && (toNodeId === undefined ? id !== exceptNodeId : id === toNodeId));
  const findDifference = compareWithGuest(from, vm);
  const differences = others.flatMap((node) => {
    const difference =
      findDifference(node) ?? whyRuntimeCannotMove(vm.status.machine, node) ?? whyCopyWouldEnd(vm, from, node);
    return difference === undefined ? [] : { nodeId: node.id, message: difference };
  });
  const fitting = new Set(others.map(({ id }) => id)).difference(new Set(differences.map(({ nodeId }) => nodeId)));
  const snapshot = placementSnapshot(view, [intent], maximumVmsPerNode);
  const nodes = snapshot.nodes.filter(({ id }) => fitting.has(id));
  // The spec may name another processor for its next boot.
  const pending = { ...pendingOf(view, intent), cpu: "" };
  const decision = createPlacementPlanner({ ...snapshot, nodes }).place(pending);
  const chosen = view.node(decision.nodeId ?? "");
  if (chosen !== undefined) return chosen;
  const refusals = summarizeRefusals([...differences, ...(nodes.length === 0 ? [] : decision.refusals)]);
  const reasons = refusals.length === 0 ? ["the cluster has no other node"] : refusals;
  throw new BlixardError("VM_STATE_CONFLICT", `no node can take VM ${intent.name}: ${reasons.join("; ")}`, {
    field: "node",
    hint: `The VM runs on. \`blixard node list\` shows the nodes and what they have left.`,
  });
}

/**
 * Returns a function that says why the guest cannot continue on a node. What the nodes have not reported is no
 * obstacle here, because the other node compares everything again when the guest comes.
 */
function compareWithGuest(from: Node, { status }: Vm): (to: Node) => string | undefined {
  const { machine } = status;
  const accelerator = status.accelerator ?? from.accelerator;
  const booted = machine ?? { hypervisorVersion: from.hypervisorVersion, machineType: "q35" };
  // Every node can emulate the default.
  const isComparable = machine !== undefined && machine.cpu !== TCG_CPU;
  const guest =
    isComparable && from.processor
      ? { ...processorOfGuest(from.processor, machine.cpu), addressBits: machine.addressBits }
      : undefined;
  // A q35 may have come from an older version of QEMU, to which it cannot go back.
  const versions = [booted.hypervisorVersion, ...(booted.machineType === "q35" ? [from.hypervisorVersion] : [])];
  const lacks = new Map<Processor, string | undefined>();
  return (to) => {
    if (to.apiAddress === undefined) return "has no fixed address for its API (node.bind)";
    if (to.driver !== from.driver) return `runs its guests with ${to.driver}, not ${from.driver}`;
    if (to.accelerator !== accelerator) return `runs its guests with ${to.accelerator}, not ${accelerator}`;
    const other = versions.find(
      (hypervisorVersion) => !isVersionSuitable({ ...booted, hypervisorVersion }, to.hypervisorVersion),
    );
    if (other !== undefined)
      return `has hypervisor ${minorVersionOf(to.hypervisorVersion)}, not ${minorVersionOf(other)}`;
    if (isOtherClock(from.tscKhz ?? 0, to.tscKhz ?? 0)) {
      return `has a processor clock of ${to.tscKhz} kHz, not ${from.tscKhz} kHz`;
    }
    // The processor of a node that has got KVM since says nothing about its emulated guests.
    if (guest === undefined || to.processor === undefined || accelerator !== from.accelerator) return undefined;
    return lacks.getOrInsertComputed(to.processor, (offered) => findLack(offered, guest));
  };
}
