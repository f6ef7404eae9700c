/**
 * Decides which VMs leave a drained node, a few at a time. Pure.
 *
 * Running guests move without a stop. If all attempts fail, or if no suitable node can take them, VMs that may start
 * elsewhere are stopped: the node deletes the VM and reports that, then the scheduler places it on another node. VMs that
 * must stay, or that fit on no other node, are not touched. Neither are paused and suspended VMs: they would lose the
 * memory that their user wants to keep. A suspended VM counts as such until its guest runs again, or its user restarts it.
 * A VM whose move a user has cancelled stays until the drain is requested again. A run of a job starts only once,
 * so one that cannot move stays until it ends.
 *
 * Even a guest that moves is halted for a moment. So the members of a service leave one by one, and the others answer.
 */
import { BlixardError } from "#base/errors.ts";
import { backoffMs } from "#base/waiting.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { serviceKind, serviceOf } from "#kinds/declared/network/service.ts";
import { selects } from "#model/network/plan-connection.ts";
import { summarizeRefusals } from "#model/vm/refusal-groups.ts";
import type { VmMigration, VmPlacement } from "#model/vm/vm-placement.ts";
import { effectiveSpecOf, findVolumeReport, isOwn, volumesOf } from "#disks/rules/vm-volumes.ts";
import { PAUSED, SUSPENDED, type Vm, type VmIntent } from "#model/vm/vm.ts";
import { currentMigration, GUEST_SENT } from "#model/vm/vm-migration.ts";
import { compareStrings } from "#store/cache/sorted-set.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { isSuspended } from "#model/vm/vm-intent.ts";
import { drainTimeOf, type MigrationRequest, planMigration, type PlannedMigration } from "./plan-migration.ts";
import { awaitsSuccessor, hasWaitedTooLong, needsSuccessor } from "./successor.ts";
import type { Expiry } from "../loop/expiry.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { type PlacementDecision, planPlacements } from "../scheduler/plan-placements.ts";
import { isChangingPrograms } from "#model/program-restart.ts";

/** Maximum number of VMs per node that are down at a time because of the drain. */
export const MAXIMUM_LEAVING_VMS = 4;

/** Each VM gets this many attempts. Requesting the drain again allows as many more. */
export const MIGRATION_ATTEMPTS = 4;
/** Together, the delays outlast the lease of a node that was lost, and the restart of a daemon. */
const RETRY = { initialMs: 5_000, maximumMs: 20_000 };

/** Users ask for explanations again and again while they wait. */
const MAXIMUM_EXPLAINED_VMS = 64;

export type Departure =
  /** The VM is stopped, and starts on another node. */
  | { readonly kind: "eviction"; readonly placement: VmPlacement }
  /** Its group starts another member, and then deletes this one. */
  | { readonly kind: "replacement"; readonly placement: VmPlacement }
  | { readonly kind: "migration"; readonly planned: PlannedMigration };

export interface DrainLimits {
  readonly timeMs: number;
  readonly maximumVmsPerNode: number;
}

export function planDrain(view: StoreView, limits: DrainLimits, expiry: Expiry): readonly Departure[] {
  const nodeIds = drainedNodeIds(view);
  // All drains share this set, because each may have some members of one service.
  const busyServiceIds = new Set(nodeIds.flatMap((id) => onTheirWay(view, id)).flatMap((id) => serviceIdsOf(view, id)));
  return nodeIds.flatMap((nodeId) => planNode(view, nodeId, busyServiceIds, limits, expiry));
}

/** Returns whether a VM waits for its next attempt or for a successor, so that time alone may change the plan. */
export function waitsForRetry(view: StoreView, nowMs: number): boolean {
  return drainedNodeIds(view).some(
    (nodeId) =>
      view
        .vmIdsOnNode(nodeId)
        .values()
        .some((vmId) => isTooEarly(lastFailure(view, nodeId, vmId), nowMs)) ||
      awaitingSuccessors(view, nodeId).length > 0,
  );
}

function drainedNodeIds(view: StoreView): readonly string[] {
  return view.nodesToLeave().flatMap(({ id, draining, alive }) => (draining && alive ? [id] : []));
}

function awaitingSuccessors(view: StoreView, nodeId: string): readonly Vm[] {
  return [...view.vmIdsOnNode(nodeId)].flatMap((vmId) => view.vm(vmId) ?? []).filter((vm) => awaitsSuccessor(view, vm));
}

function onTheirWay(view: StoreView, nodeId: string): readonly string[] {
  return [...leavingVmIds(view, nodeId), ...awaitingSuccessors(view, nodeId).map(({ intent }) => intent.id)];
}

/** @param busyServiceIds the services of which a member is leaving. It gets those of the new departures */
function planNode(
  view: StoreView,
  nodeId: string,
  busyServiceIds: Set<string>,
  limits: DrainLimits,
  expiry: Expiry,
): readonly Departure[] {
  const awaiting = awaitingSuccessors(view, nodeId);
  // Its successor may have taken the last room, so this does not look for any. The group keeps the better of the two.
  const { placement } = awaiting.find((vm) => hasWaitedTooLong(vm, expiry)) ?? {};
  if (placement !== undefined) return [{ kind: "eviction", placement }];
  const free = MAXIMUM_LEAVING_VMS - onTheirWay(view, nodeId).length;
  if (free <= 0) return [];
  const departures: Departure[] = [];
  for (const decision of placeElsewhere(view, nodeId, limits.maximumVmsPerNode)) {
    if (decision.nodeId === undefined) continue;
    const serviceIds = serviceIdsOf(view, decision.vmId);
    if (serviceIds.some((id) => busyServiceIds.has(id))) continue;
    const departure = planDeparture(view, nodeId, decision, limits);
    if (departure === undefined) continue;
    for (const id of serviceIds) busyServiceIds.add(id);
    departures.push(departure);
    if (departures.length === free) break;
  }
  return departures;
}

/** Returns the services that select the VM, if it should run. */
function serviceIdsOf(view: StoreView, vmId: string): readonly string[] {
  const intent = view.intents.get(vmId)?.value;
  if (intent?.networkAddress === undefined || intent.desiredState !== "running") return [];
  const { project, networkAddress, spec } = intent;
  return view
    .objects(serviceKind, { project })
    .map(serviceOf)
    .filter(({ networkId, selector }) => networkId === networkAddress.networkId && selects(selector, spec.labels))
    .map(({ id }) => id)
    .toArray();
}

function planDeparture(
  view: StoreView,
  nodeId: string,
  { vmId, nodeId: toNodeId }: PlacementDecision,
  limits: DrainLimits,
): Departure | undefined {
  const vm = view.vm(vmId);
  if (vm?.placement === undefined) return undefined;
  if (mayMigrate(view, nodeId, vm)) {
    const failed = lastFailure(view, nodeId, vmId);
    if (vm.status.state !== "running" || isChangingDisks(vm) || isTooEarly(failed, limits.timeMs)) return undefined;
    // The scheduler's choice considers the other VMs that leave, but not whether the guest can continue there.
    const choices = [...(failed === undefined ? [] : [{ exceptNodeId: failed.toNodeId }]), { toNodeId }, {}];
    for (const choice of choices) {
      const planned = tryMigration(view, vm, { ...limits, ...choice });
      if (planned instanceof BlixardError) continue;
      const migration = { ...planned.migration, earlierFailures: countFailures(failed) };
      return { kind: "migration", planned: { ...planned, migration } };
    }
  }
  if (!mayEvict(vm)) return undefined;
  if (!needsSuccessor(view, vm)) return { kind: "eviction", placement: vm.placement };
  const successorTimeMs = Math.max(Math.round(limits.timeMs), drainTimeOf(view, nodeId));
  return { kind: "replacement", placement: { ...vm.placement, successorTimeMs } };
}

function mayEvict(vm: Vm): boolean {
  return effectiveSpecOf(vm).onNodeLoss === "restart" && vm.intent.owner?.kind !== jobKind.name;
}

/** A drain waits for this, unless it has failed. A detach can wait for the drain itself, so other volumes do not count. */
export function isChangingDisks(vm: Vm): boolean {
  if (isChangingPrograms(vm)) return true;
  return volumesOf(vm).some((disk) => isOwn(disk) && findVolumeReport(vm.status, disk) === undefined);
}

/** The migration, or why there is none. */
export function tryMigration(
  view: StoreView,
  vm: Vm,
  request: DrainLimits & Partial<MigrationRequest>,
): PlannedMigration | BlixardError {
  try {
    return planMigration(view, vm, { toNodeId: undefined, reason: "drained", trace: undefined, ...request });
  } catch (error) {
    if (error instanceof BlixardError && error.fault === "user") return error;
    throw error;
  }
}

/** The guest runs, or is about to continue after a migration, and it has attempts left. */
function mayMigrate(view: StoreView, nodeId: string, { intent, status }: Vm): boolean {
  const isRunning = status.state === "running" || status.state === "migrating" || status.reason === GUEST_SENT;
  return isRunning && countFailures(lastFailure(view, nodeId, intent.id)) < MIGRATION_ATTEMPTS;
}

/** The VM's last migration, if it belongs to this drain and has failed. */
function lastFailure(view: StoreView, nodeId: string, vmId: string): VmMigration | undefined {
  const migration = view.placements.get(vmId)?.value.migration;
  const hasFailed = migration !== undefined && migration.failure !== "";
  return hasFailed && migration.drainTimeMs === drainTimeOf(view, nodeId) ? migration : undefined;
}

function wasCancelled(view: StoreView, nodeId: string, vmId: string): boolean {
  return lastFailure(view, nodeId, vmId)?.isCancelled === true;
}

export function countFailures(last: VmMigration | undefined): number {
  return last === undefined ? 0 : (last.earlierFailures ?? 0) + 1;
}

function isTooEarly(last: VmMigration | undefined, nowMs: number): boolean {
  if (last === undefined || countFailures(last) >= MIGRATION_ATTEMPTS) return false;
  // Another server may have noted the time, and its clock may be far ahead.
  return Math.abs(nowMs - (last.failureTimeMs ?? last.timeMs)) < backoffMs(last.earlierFailures ?? 0, RETRY);
}

/** The node has, or is about to save, the memory of a guest that does not run and cannot move without it. */
function keepsMemory(vm: Vm): boolean {
  const { intent, status } = vm;
  // A guest that was just resumed is still paused.
  const isPaused = intent.desiredState === "paused" || (status.state === "paused" && status.reason === PAUSED);
  if (isPaused || status.hasSavedMemory) return true;
  return status.state === "stopped" ? status.reason === SUSPENDED : isSuspended(vm);
}

/** Chooses new nodes for the VMs that may leave this one, oldest VM first. */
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
  /** These explain why no other node is suitable. The list is empty if the VM is moving, or will. */
  readonly refusals: readonly string[];
  /** Explains why its live migration failed. It is empty if none has failed yet. */
  readonly failure: string;
  /** Number of its migrations that have failed in this drain. */
  readonly failedAttempts: number;
}

export function explainDrain(view: StoreView, nodeId: string, maximumVmsPerNode: number): readonly RemainingVm[] {
  const refusalsByVm = new Map(
    placeElsewhere(view, nodeId, maximumVmsPerNode)
      .take(MAXIMUM_EXPLAINED_VMS)
      .map((decision) => [decision.vmId, refusalsOfOthers(decision, nodeId)]),
  );
  return vmsOn(view, nodeId)
    .flatMap(({ id }) => view.vm(id) ?? [])
    .map((vm) => {
      const { id, name } = vm.intent;
      const refusals = refusalsByVm.get(id);
      const failed = lastFailure(view, nodeId, id);
      const isHeld = !mayEvict(vm);
      // Another node has room, but the guest may be unable to continue there.
      const refusal = isHeld && refusals?.length === 0 ? refusalOfMigration(view, vm, maximumVmsPerNode) : undefined;
      const mustStay =
        wasCancelled(view, nodeId, id) || (isHeld && (refusal !== undefined || !mayMigrate(view, nodeId, vm)));
      return {
        id,
        name,
        stays: currentMigration(vm.placement) === undefined && (mustStay || keepsMemory(vm)),
        refusals: refusals ?? [],
        failure: refusal ?? failed?.failure ?? "",
        failedAttempts: countFailures(failed),
      };
    })
    .toSorted((left, right) => compareStrings(left.name, right.name));
}

function refusalOfMigration(view: StoreView, vm: Vm, maximumVmsPerNode: number): string | undefined {
  if (vm.status.state !== "running" || vm.status.observedGeneration !== vm.intent.generation) return undefined;
  if (isChangingDisks(vm)) return undefined;
  const planned = tryMigration(view, vm, { timeMs: 0, maximumVmsPerNode });
  return planned instanceof BlixardError ? planned.message : undefined;
}

function refusalsOfOthers({ nodeId: chosen, refusals }: PlacementDecision, nodeId: string): readonly string[] {
  if (chosen !== undefined) return [];
  const messages = summarizeRefusals(refusals.filter((refusal) => refusal.nodeId !== nodeId));
  return messages.length === 0 ? ["the cluster has no other node"] : messages;
}

/** An inner VM ends when its outer VM leaves. The scheduler would only give it the same node again. */
function runsBesideItsGuest(view: StoreView, { intent: { spec, project }, placement }: Vm): boolean {
  return spec.runsIn !== "" && view.findVm(spec.runsIn, project)?.placement?.nodeId === placement?.nodeId;
}

function mayLeave(view: StoreView, nodeId: string, { id, desiredState }: VmIntent): boolean {
  const assignment = view.assignment(nodeId, id)?.value;
  const vm = view.vm(id);
  return (
    vm !== undefined &&
    currentMigration(vm.placement) === undefined &&
    !awaitsSuccessor(view, vm) &&
    !keepsMemory(vm) &&
    !wasCancelled(view, nodeId, id) &&
    (mayEvict(vm) || mayMigrate(view, nodeId, vm)) &&
    desiredState !== "deleted" &&
    !runsBesideItsGuest(view, vm) &&
    assignment?.role === "primary"
  );
}

/** Moving, told to leave, or starting on another node. */
function leavingVmIds(view: StoreView, nodeId: string): readonly string[] {
  const isDeleted = (vmId: string): boolean => view.intents.get(vmId)?.value.desiredState === "deleted";
  const isLeaving = (vmId: string): boolean =>
    view.assignment(nodeId, vmId)?.value.role === "former" ||
    currentMigration(view.placements.get(vmId)?.value) !== undefined;
  const isArriving = (vmId: string): boolean => {
    const placement = view.placements.get(vmId)?.value;
    return (
      placement?.nodeId !== nodeId && placement?.move?.fromNodeId === nodeId && placement.move.reason === "drained"
    );
  };
  const vmIds = [
    ...view.vmIdsOnNode(nodeId).values().filter(isLeaving),
    ...view.startingVmIds.values().filter(isArriving),
  ];
  return vmIds.filter((vmId) => !isDeleted(vmId));
}
