/**
 * Decides which VMs leave a drained node, a few at a time. Pure.
 *
 * Running guests move without a stop. If that fails, or if no suitable node can take them, VMs that may start elsewhere
 * are stopped: the node deletes the VM and reports that, then the scheduler places it on another node. VMs that must
 * stay, or that fit on no other node, are not touched. Neither are paused and suspended VMs: they would lose the memory
 * that their user wants to keep. A suspended VM counts as such until its guest runs again, or its user restarts it.
 */
import { BlixardError } from "#base/errors.ts";
import { summarizeRefusals } from "#model/vm/refusal-groups.ts";
import { SUSPENDED, type Vm, type VmIntent } from "#model/vm/vm.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import type { PlannedMigration } from "#store/repositories/migration-repository.ts";
import { compareStrings } from "#store/cache/sorted-set.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { isSuspended } from "../vm/operation-legality.ts";
import { planMigration } from "./plan-migration.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { type PlacementDecision, planPlacements } from "../scheduler/plan-placements.ts";

/** Maximum number of VMs per node that are down at a time because of the drain. */
export const MAXIMUM_LEAVING_VMS = 4;

/** Users ask for explanations again and again while they wait. */
const MAXIMUM_EXPLAINED_VMS = 64;

export type Departure =
  /** The VM is stopped, and starts on another node. */
  | { readonly kind: "eviction"; readonly nodeId: string; readonly vmId: string }
  | { readonly kind: "migration"; readonly planned: PlannedMigration };

export interface DrainLimits {
  readonly timeMs: number;
  readonly maximumVmsPerNode: number;
}

export function planDrain(view: StoreView, limits: DrainLimits): readonly Departure[] {
  return view
    .nodesToLeave()
    .filter((node) => node.draining && node.alive)
    .flatMap(({ id }) => {
      // The clock may have been set back since. A migration that fails must still count as one of this drain.
      const timeMs = Math.max(limits.timeMs, drainTimeOf(view, id));
      return planNode(view, id, { ...limits, timeMs });
    });
}

function planNode(view: StoreView, nodeId: string, limits: DrainLimits): readonly Departure[] {
  const free = MAXIMUM_LEAVING_VMS - countLeaving(view, nodeId);
  if (free <= 0) return [];
  return placeElsewhere(view, nodeId, limits.maximumVmsPerNode)
    .filter((decision) => decision.nodeId !== undefined)
    .flatMap((decision) => planDeparture(view, nodeId, decision, limits))
    .take(free)
    .toArray();
}

function planDeparture(
  view: StoreView,
  nodeId: string,
  { vmId, nodeId: toNodeId }: PlacementDecision,
  limits: DrainLimits,
): readonly Departure[] {
  const vm = view.vm(vmId);
  if (vm === undefined) return [];
  if (mayMigrate(view, nodeId, vm)) {
    // The scheduler's choice considers the other VMs that leave, but not whether the guest can continue there.
    for (const choice of [toNodeId, undefined]) {
      const planned = tryMigration(view, vm, choice, limits);
      if (planned !== undefined) return [{ kind: "migration", planned }];
    }
  }
  return vm.intent.spec.onNodeLoss === "restart" ? [{ kind: "eviction", nodeId, vmId }] : [];
}

function tryMigration(
  view: StoreView,
  vm: Vm,
  toNodeId: string | undefined,
  limits: DrainLimits,
): PlannedMigration | undefined {
  try {
    return planMigration(view, vm, { ...limits, toNodeId, reason: "drained", trace: undefined });
  } catch (error) {
    if (error instanceof BlixardError && error.fault === "user") return undefined;
    throw error;
  }
}

/** The guest runs, and has not failed to move since the drain began. */
function mayMigrate(view: StoreView, nodeId: string, vm: Vm): boolean {
  return vm.status.state === "running" && migrationFailure(view, nodeId, vm) === "";
}

/** The node has, or is about to save, the memory of a guest that does not run and cannot move without it. */
function keepsMemory(vm: Vm): boolean {
  const { intent, status } = vm;
  if (intent.desiredState === "paused" || status.hasSavedMemory) return true;
  return status.state === "stopped" ? status.reason === SUSPENDED : isSuspended(vm);
}

/** Why the VM could not leave without a stop. */
function migrationFailure(view: StoreView, nodeId: string, { placement }: Vm): string {
  const { migration } = placement ?? {};
  return migration !== undefined && migration.timeMs >= drainTimeOf(view, nodeId) ? migration.failure : "";
}

function drainTimeOf(view: StoreView, nodeId: string): number {
  return view.policy(nodeId)?.events?.find(({ change }) => change === "drain")?.timeMs ?? 0;
}

/** Where the VMs that may leave the node would go, oldest first. */
function placeElsewhere(view: StoreView, nodeId: string, maximumVmsPerNode: number): IteratorObject<PlacementDecision> {
  const movable = vmsOn(view, nodeId).filter((vm) => mayLeave(view, nodeId, vm));
  if (movable.length === 0) return Iterator.from([]);
  const pending = movable.map((vm) => pendingOf(view, vm));
  return planPlacements(placementSnapshot(view, movable, maximumVmsPerNode), pending);
}

function vmsOn(view: StoreView, nodeId: string): readonly VmIntent[] {
  return [...view.vmIdsOnNode(nodeId)].flatMap((vmId) => view.intents.get(vmId)?.value ?? []);
}

/** A VM that is still on a drained node. */
export interface RemainingVm {
  readonly id: string;
  readonly name: string;
  /** It does not move: it waits for its node. */
  readonly stays: boolean;
  /** Why no other node is suitable. Empty if the VM is moving, or will. */
  readonly refusals: readonly string[];
  /** Why its guest could not move while it ran. Empty: it may. */
  readonly failure: string;
}

export function explainDrain(view: StoreView, nodeId: string, maximumVmsPerNode: number): readonly RemainingVm[] {
  const refusals = new Map(
    placeElsewhere(view, nodeId, maximumVmsPerNode)
      .take(MAXIMUM_EXPLAINED_VMS)
      .map((decision) => [decision.vmId, refusalsOfOthers(decision, nodeId)]),
  );
  return vmsOn(view, nodeId)
    .map(({ id, name, spec }) => {
      const vm = view.vm(id);
      const isMoving = currentMigration(vm?.placement) !== undefined;
      const mustStay = vm === undefined || (spec.onNodeLoss === "hold" && !mayMigrate(view, nodeId, vm));
      return {
        id,
        name,
        stays: !isMoving && (mustStay || keepsMemory(vm)),
        refusals: refusals.get(id) ?? [],
        failure: vm === undefined ? "" : migrationFailure(view, nodeId, vm),
      };
    })
    .toSorted((left, right) => compareStrings(left.name, right.name));
}

function refusalsOfOthers({ nodeId: chosen, refusals }: PlacementDecision, nodeId: string): readonly string[] {
  if (chosen !== undefined) return [];
  const messages = summarizeRefusals(refusals.filter((refusal) => refusal.nodeId !== nodeId));
  return messages.length === 0 ? ["the cluster has no other node"] : messages;
}

function mayLeave(view: StoreView, nodeId: string, { id, spec, desiredState }: VmIntent): boolean {
  const assignment = view.assignment(nodeId, id)?.value;
  const vm = view.vm(id);
  return (
    vm !== undefined &&
    currentMigration(vm.placement) === undefined &&
    !keepsMemory(vm) &&
    (spec.onNodeLoss === "restart" || mayMigrate(view, nodeId, vm)) &&
    desiredState !== "deleted" &&
    assignment !== undefined &&
    assignment.desiredState !== "deleted"
  );
}

/** Moving, told to leave, or starting on another node. */
function countLeaving(view: StoreView, nodeId: string): number {
  const isDeleted = (vmId: string): boolean => view.intents.get(vmId)?.value.desiredState === "deleted";
  const isLeaving = (vmId: string): boolean =>
    view.assignment(nodeId, vmId)?.value.desiredState === "deleted" ||
    currentMigration(view.placements.get(vmId)?.value) !== undefined;
  const isArriving = (vmId: string): boolean => {
    const placement = view.placements.get(vmId)?.value;
    return (
      placement?.nodeId !== nodeId && placement?.move?.fromNodeId === nodeId && placement.move.reason === "drained"
    );
  };
  const count = (vmIds: ReadonlySet<string>, counts: (vmId: string) => boolean): number =>
    vmIds.values().reduce((sum, vmId) => sum + (counts(vmId) && !isDeleted(vmId) ? 1 : 0), 0);
  return count(view.vmIdsOnNode(nodeId), isLeaving) + count(view.startingVmIds, isArriving);
}
