/**
 * Keeps assignments in line with users' requests. An assignment that is older than its intent is written again, in the
 * trace of the operation that changed it.
 *
 * A node gives a VM up only if its assignment says `deleted`. So when a VM has moved, its old node gets such an
 * assignment, which stays until the node has nothing left of it, not even older disks (`older-disks.ts`).
 *
 * While a guest moves to another node, that node has an assignment too. If a user wants something else or one of the
 * nodes is lost, the migration is called off here.
 */
import type { Clock } from "#base/clock.ts";
import { currentDiskCopy } from "#model/vm/disk-copy.ts";
import { flatMapInTurns } from "#base/turns.ts";
import type { VmAssignment, VmIntent } from "#model/vm/vm.ts";
import { haveSameLimits, limitsOf } from "#model/vm/vm-limits.ts";
import { currentMigration, whyCopyIsUseless } from "#model/vm/vm-migration.ts";
import { expectsDisks, hasLastingData } from "#model/vm/older-disks.ts";
import type {
  AssignmentRepository,
  AssignmentWithdrawal,
  AssignmentWrite,
} from "#store/repositories/assignment-repository.ts";
import type { MigrationRepository } from "#store/repositories/migration-repository.ts";
import type { Versioned } from "#store/records/record-codec.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { commonCpuOf } from "../scheduler/common-cpu.ts";
import { completionOn, newestOperation, planAssignment, planOrphanRemoval } from "../scheduler/plan-assignment.ts";
import {
  joinOutcomes,
  outcomeOf,
  outcomeOfBatch,
  type PassOutcome,
  type ReconcilePass,
  type Reconciler,
} from "../loop/reconciler.ts";
import { ownDisksOf, volumeDisksOf, volumesKeyOf } from "#model/vm/vm-volumes.ts";

export interface AssignmentReconcilerOptions {
  readonly assignments: AssignmentRepository;
  readonly migrations: Pick<MigrationRepository, "end">;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

export function createAssignmentReconciler(options: AssignmentReconcilerOptions): Reconciler {
  const { assignments, migrations, clock, telemetry } = options;

  async function rewrite(pass: ReconcilePass): Promise<PassOutcome> {
    const vmIds = pass.vmIds ?? [...pass.view().intents.keys()];
    const writes = await flatMapInTurns(vmIds, pass.turns, (vmId) => planRewrite(pass.view(), vmId));
    // A write of one operation belongs to its trace; a batch of several to none.
    const cause = writes.length === 1 ? writes[0]?.assignment.cause : undefined;
    return outcomeOfBatch("assigned", await telemetry.tracing.run(cause, () => assignments.apply(pass.term, writes)));
  }

  /** Tells nodes to remove what they have of VMs that were placed elsewhere. */
  async function recall(pass: ReconcilePass, leftOvers: readonly AssignmentWithdrawal[]): Promise<PassOutcome> {
    const writes = await flatMapInTurns(leftOvers, pass.turns, (leftOver) => planRecall(pass.view(), leftOver));
    const forgotten = recallForgotten(pass.view(), pass.vmIds);
    return outcomeOfBatch("recalled", await assignments.apply(pass.term, [...writes, ...forgotten]));
  }

  async function callOff(pass: ReconcilePass): Promise<PassOutcome> {
    const broken = await flatMapInTurns(strayVmIds(pass), pass.turns, (vmId) => findBreak(pass.view(), vmId));
    for (const { vmId, epoch, failure } of broken) {
      await migrations.end({ vmId, epoch, end: { kind: "called_off", failure }, timeMs: clock.now() });
    }
    return outcomeOf(undefined, { called_off: broken.length });
  }

  async function withdraw(
    { term, view, turns }: ReconcilePass,
    leftOvers: readonly AssignmentWithdrawal[],
  ): Promise<PassOutcome> {
    const withdrawals = await flatMapInTurns(leftOvers, turns, (leftOver) =>
      isOver(view(), leftOver) ? leftOver : [],
    );
    return outcomeOfBatch("withdrawn", await assignments.withdraw(term, withdrawals));
  }

  return {
    name: "assignment",
    waitingVmIds: (view) => [...view.strayVmIds, ...view.orphans().map(({ vmId }) => vmId)],
    async reconcile(pass) {
      const changed = [await callOff(pass), await rewrite(pass)];
      const leftOvers = await flatMapInTurns(strayVmIds(pass), pass.turns, (vmId) => leftOversOf(pass.view(), vmId));
      return joinOutcomes([...changed, await recall(pass, leftOvers), await withdraw(pass, leftOvers)]);
    },
  };
}

function planRewrite(view: StoreView, vmId: string): readonly AssignmentWrite[] {
  const vm = view.intents.get(vmId);
  const placement = view.placements.get(vmId)?.value;
  const nodeId = placement?.nodeId;
  if (vm === undefined || placement === undefined || nodeId === undefined) return [];
  // First the migration is called off. Otherwise its node could run a guest that is about to belong to another one.
  if (currentMigration(placement) !== undefined) return [];
  const previous = view.assignment(nodeId, vmId);
  // The VM is leaving this node. Its next node gets the current request.
  if (previous?.value.desiredState === "deleted" && view.node(nodeId)?.draining === true) return [];
  if (previous !== undefined && !isBehind(previous, vm)) return planLiveSettings(nodeId, vm, previous);
  const assignment = planAssignment(vm.value, newestOperation(vm.value).trace, placement.epoch);
  const { diskCopy, restoredEpoch } = placement;
  const cpu = commonCpuOf(view, vm.value.spec, nodeId);
  const completion = completionOn(view, nodeId, vm.value);
  return [{ nodeId, vm, previous, assignment: { ...assignment, ...cpu, completion, diskCopy, restoredEpoch } }];
}

/** Limits and volumes change without a new generation. The rest stays, so that the node completes the operation that it has. */
function planLiveSettings(
  nodeId: string,
  vm: Versioned<VmIntent>,
  previous: Versioned<VmAssignment>,
): AssignmentWrite[] {
  const { spec } = previous.value;
  const wanted = vm.value.spec;
  const hasOtherVolumes = volumesKeyOf(spec) !== volumesKeyOf(wanted);
  if (haveSameLimits(spec, wanted) && !hasOtherVolumes) return [];
  const { volumes, diskCopies, onNodeLoss } = wanted;
  const disks = [...ownDisksOf(spec), ...volumeDisksOf(wanted)];
  const next = { ...spec, ...limitsOf(wanted), ...(hasOtherVolumes && { volumes, disks, diskCopies, onNodeLoss }) };
  const updateCause = vm.value.operations.find(({ kind }) => kind === "update")?.trace;
  return [{ nodeId, vm, previous, assignment: { ...previous.value, spec: next, ...(updateCause && { updateCause }) } }];
}

function isBehind({ value }: Versioned<VmAssignment>, vm: Versioned<VmIntent>): boolean {
  // The VM returned to a node that still has to delete its earlier copy.
  const isRecalled = value.desiredState === "deleted" && vm.value.desiredState !== "deleted";
  return value.generation !== vm.value.generation || isRecalled;
}

function strayVmIds({ view, vmIds }: ReconcilePass): readonly string[] {
  const strays = view().strayVmIds;
  return [...(vmIds === undefined ? strays : strays.intersection(vmIds))];
}

/** The VM's migration, if it must not go on, and why. */
function findBreak(view: StoreView, vmId: string) {
  const placement = view.placements.get(vmId)?.value;
  const migration = currentMigration(placement);
  if (placement === undefined || migration === undefined) return [];
  const { epoch, fromNodeId, toNodeId } = migration;
  const lostNodeId = [fromNodeId, toNodeId].find((nodeId) => view.node(nodeId)?.alive !== true);
  if (lostNodeId !== undefined) return { vmId, epoch, failure: `${lostNodeId} was lost` };
  const failure = whyCopyIsUseless(placement, migration);
  if (failure !== undefined) return { vmId, epoch, failure };
  const intent = view.intents.get(vmId)?.value;
  if (view.assignment(fromNodeId, vmId)?.value.generation === intent?.generation) return [];
  const kind = intent === undefined ? "delete" : newestOperation(intent).kind;
  return { vmId, epoch, failure: `a request to ${kind} the VM ended the migration` };
}

/** Assignments to nodes on which the VM is not placed, to which it does not move, and that keep no copy of its disks. */
function leftOversOf(view: StoreView, vmId: string): readonly AssignmentWithdrawal[] {
  const vm = view.intents.get(vmId)?.value;
  const placement = view.placements.get(vmId)?.value;
  const placedOn = vm === undefined ? undefined : placement?.nodeId;
  const diskCopy = vm?.desiredState === "deleted" ? undefined : currentDiskCopy(placement);
  const epochs = [currentMigration(placement)?.epoch, diskCopy?.epoch];
  return view.nodeIdsHolding(vmId).flatMap((nodeId) => {
    const previous = view.assignment(nodeId, vmId);
    const hasPart = epochs.includes(previous?.value.epoch);
    return previous === undefined || nodeId === placedOn || hasPart ? [] : [{ nodeId, previous }];
  });
}

function planRecall(view: StoreView, { nodeId, previous }: AssignmentWithdrawal): readonly AssignmentWrite[] {
  const vm = view.intents.get(previous.value.vmId);
  if (vm === undefined || previous.value.desiredState === "deleted") return [];
  return [{ nodeId, vm, previous, assignment: { ...previous.value, desiredState: "deleted", force: true } }];
}

/**
 * The store was restored from before these VMs moved to their nodes, so it has placed them elsewhere, and they would run
 * twice. VMs with persistent disks are left to the user: only these nodes may have their latest data. The exception
 * is a removed node that returns with older disks, which it then sets aside.
 */
function recallForgotten(view: StoreView, vmIds: ReadonlySet<string> | undefined): readonly AssignmentWrite[] {
  return view
    .orphans()
    .filter(({ vmId }) => vmIds?.has(vmId) ?? true)
    .flatMap(({ vmId, nodeId }): readonly AssignmentWrite[] => {
      const vm = view.intents.get(vmId);
      const placement = view.placements.get(vmId)?.value;
      if (vm === undefined || nodeId === undefined) return [];
      if (hasLastingData(vm.value.spec) && !expectsDisks(placement, nodeId)) return [];
      // The older disks of a deleted VM go to the trash, which needs the settings to restore them.
      const isForTrash = vm.value.desiredState === "deleted" && expectsDisks(placement, nodeId);
      const plan = isForTrash ? planAssignment : planOrphanRemoval;
      const assignment = plan(vm.value, newestOperation(vm.value).trace, placement?.epoch ?? 0);
      return [{ nodeId, vm, previous: undefined, assignment: { ...assignment, force: true } }];
    })
    .toArray();
}

/** The node has deleted the VM. Or no assignment requests that, and the node keeps its copy. */
function isOver(view: StoreView, { nodeId, previous }: AssignmentWithdrawal): boolean {
  const { vmId, desiredState } = previous.value;
  if (desiredState !== "deleted") return !view.intents.has(vmId);
  const node = view.node(nodeId);
  // Do not wait for a node that was removed.
  if (node?.removed === true && !node.alive) return true;
  return view.hasNothingOf(nodeId, vmId);
}
