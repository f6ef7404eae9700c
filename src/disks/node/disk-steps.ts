/**
 * Steps that keep a copy of a VM's disks, choose the disks from which it starts, and delete those that nobody needs.
 *
 * A VM goes back to older disks by itself from a copy that fails its check. Then no guest has run, and the node does not
 * try again without a request, so the VM cannot run twice. After any other failed start, the guest may have written
 * something, and a user decides.
 */
import { hash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { momentOf } from "#base/clock.ts";
import { causeChain, toBlixardError } from "#base/errors.ts";
import { succeeds, unlessAborted } from "#base/waiting.ts";
import { isLive, newDiskSetId } from "../rules/disk-set.ts";
import { hasLastingData } from "../rules/vm-disk-sets.ts";
import { diskNamesOf } from "../rules/vm-volumes.ts";
import { GUEST_GONE, type KeptVm, type VmAssignment } from "#model/vm/vm.ts";
import type { VmSnapshot } from "../rules/vm-snapshot.ts";
import { copyDamaged, copyKept, isCopyPrepared } from "./copy-observation.ts";
import { acknowledge, settle, vmRemoved } from "#agent/state/vm-observation.ts";
import {
  activateDisks,
  assignedDiskSet,
  claimForTransfer,
  deactivateDisks,
  deleteObsoleteDisks,
  describeDiskSets,
  keepForgottenDisks,
} from "./claim-disks.ts";
import { type StepContext, unlessStopped } from "#agent/vm/step-context.ts";
import type { StepOrder } from "#agent/vm/step-effects.ts";
import { continuedCopyOf } from "../rules/disk-copy.ts";

export async function keepCopy(context: StepContext, order: StepOrder, signal: AbortSignal): Promise<void> {
  const { vm, environment } = context;
  const { clock, runtime, vmTelemetry } = environment;
  const { assignment } = order;
  const { vmId, vmName } = assignment;
  const { hasDisks } = vm.life.observed;
  const isPrepared = isCopyPrepared(vm.life.observed, assignment);
  let damage = hasDisks ? await runtime.checkCopy(vmId, "idle") : undefined;
  try {
    if (damage === undefined && !isPrepared) damage = await prepareCopy(context, order, signal);
  } catch (error) {
    if (assignment.role !== "receiver" || hasDisks || assignedDiskSet(assignment)?.hasData || signal.aborted)
      throw error;
    // Somebody waits for the move, so it fails instead of waiting for the image or for space.
    return vm.observe(copyDamaged(vm.life.observed, assignment, causeChain(error).join(": "), clock.now()));
  }
  if (damage === undefined)
    return vm.observe(copyKept(vm.life.observed, assignment, runtime.isCopyLeaseHeld(vmId), momentOf(clock)));
  const message = `the copy of the disks of VM ${vmName} is damaged: ${damage}. The cluster makes a new one`;
  vmTelemetry.telemetry.logger.warn(message, { "blixard.vm.id": vmId });
  vm.observe(copyDamaged(vm.life.observed, assignment, damage, clock.now()));
}

/** @returns what is wrong with an existing copy */
async function prepareCopy(context: StepContext, order: StepOrder, signal: AbortSignal): Promise<string | undefined> {
  const { vm, environment, image } = context;
  const { runtime } = environment;
  const { assignment, trace } = order;
  const { vmId, project, vmName, spec, epoch, rootResetTimeMs, diskSets, diskCopy } = assignment;
  const { hasDisks } = vm.life.observed;
  await claimForTransfer(runtime.diskSets, assignment);
  await readDiskSets(context);
  const files = await image.materialize(assignment, trace, signal);
  try {
    const request = {
      vmId,
      project,
      vmName,
      spec,
      image: files,
      hasDisks: hasDisks || assignedDiskSet(assignment)?.hasData === true,
      seedSetIds: diskSets
        .filter((set) => !isLive(set))
        .map(({ id }) => id)
        .toReversed(),
      earlierSetId: diskCopy && continuedCopyOf(diskCopy)?.setId,
      epoch,
      rootResetTimeMs,
    };
    await unlessAborted(runtime.keepCopy(request, signal), signal);
    return undefined;
  } catch (error) {
    const { code, message } = toBlixardError(error);
    if (code === "DISK_MISSING" || code === "IMAGE_INVALID") return message;
    throw error;
  }
}

/** Disks from a copy or from the trash bring their snapshots along. */
export async function useOwnDisks(context: StepContext, assignment: VmAssignment): Promise<void> {
  const hasDisks = context.vm.life.observed.hasDisks && !mayReturnUnnoticed(assignment);
  await activateDisks(context.environment.runtime.diskSets, assignment, hasDisks);
  await setOtherFilesAside(context, assignment);
  await succeeds(releaseReplacedFiles(context, assignment));
  await readDiskSets(context);
  await succeeds(readSnapshots(context));
}

/**
 * A drain can take this VM away, and give it back while the daemon is down. Its set is then idle although the last report
 * says otherwise. For any other VM, that means that the store has forgotten a move.
 */
function mayReturnUnnoticed({ spec, recoveryTimeMs }: VmAssignment): boolean {
  return spec.onNodeLoss === "restart" && recoveryTimeMs === undefined;
}

/** A recovered store may have forgotten a disk that the VM has, so its files then stay as they are. */
export async function setOtherFilesAside({ environment }: StepContext, assignment: VmAssignment): Promise<void> {
  const { vmId, spec, recoveryTimeMs } = assignment;
  if (recoveryTimeMs === undefined) await environment.runtime.volumes.setOthersAside(vmId, spec);
}

/** The VM's disks would hide these files, and take them along when they end. */
export function releaseReplacedFiles({ environment }: StepContext, assignment: VmAssignment): Promise<void> {
  const { vmId, project, projectId = "" } = assignment;
  let count = 0;
  return environment.runtime.volumes.releaseReplaced(vmId, { project, projectId }, () => {
    const seed = `${vmId} ${assignment.epoch} ${environment.clock.now()} ${count++}`;
    const volumeId = hash("sha256", seed).replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/, "$1-$2-$3-$4-$5");
    return { volumeId, diskSetId: newDiskSetId(seed) };
  });
}

/** Call this before a launch. @returns what is wrong with the disks, if they are a copy on which no guest has run */
export async function chooseDisks(context: StepContext, assignment: VmAssignment): Promise<string | undefined> {
  const { runtime } = context.environment;
  const { vmId, spec } = assignment;
  await useOwnDisks(context, assignment);
  if (assignedDiskSet(assignment)?.wasCopy !== true) return undefined;
  // The label is lost if the whole directory is.
  const hasRun = (await runtime.diskSets.readLabel(vmId))?.hasRun || context.vm.life.observed.lastExit !== undefined;
  // A damaged volume must not keep the VM from starting after it has left.
  return hasRun ? undefined : runtime.checkCopy(vmId, "start", diskNamesOf(spec));
}

/** It happens before it is reported. After a crash in between, repeating it has no effect. */
export async function removeVm(context: StepContext, { assignment, trace }: StepOrder): Promise<void> {
  const { vm, environment } = context;
  const { runtime, vmTelemetry } = environment;
  const { diskSets } = runtime;
  const { vmId } = assignment;
  const remove = async (): Promise<void> => {
    // A change that loses its disks halfway would fail, although it has had its effect.
    await vm.copies.awaitChanges();
    await keepForgottenDisks(diskSets, assignment);
    await deactivateDisks(diskSets, assignment);
    // With this still set, the report of an idle set would mean that the store has forgotten a move.
    if (!vm.stopped.aborted) vm.observe({ ...vm.life.observed, hasDisks: false });
    await runtime.remove(vmId);
    await followDiskSets(context, assignment);
  };
  if (environment.drive.fault !== undefined)
    vm.observe({ ...acknowledge(vm.life.observed, assignment), reason: GUEST_GONE });
  await unlessStopped(vm, environment.logs.leave(assignment));
  await unlessStopped(vm, vmTelemetry.telemetry.tracing.run(trace.parent ?? undefined, remove));
  vm.observe(settle(vmRemoved(vm.life.observed), assignment));
}

export async function followDiskSets(context: StepContext, assignment: VmAssignment): Promise<void> {
  const { vm, environment } = context;
  await unlessStopped(vm, deleteObsoleteDisks(environment.runtime.diskSets, assignment));
  await readDiskSets(context);
  vm.observe({ ...vm.life.observed, followedDiskSets: assignment.diskSets });
}

/** From then on, the status contains them. */
export async function readDiskSets({ vm, environment }: StepContext): Promise<void> {
  const { vmId, goal } = vm.life;
  const assignment = goal.kind === "assigned" ? goal.assignment : undefined;
  const diskSets = await describeDiskSets(environment.runtime.diskSets, vmId, assignment);
  const { observed } = vm.life;
  if (isDeepStrictEqual(diskSets, observed.diskSets) || vm.stopped.aborted) return;
  const own = assignment && mayReturnUnnoticed(assignment) ? assignedDiskSet(assignment) : undefined;
  const hasReturned = diskSets.some(({ id, state }) => id === own?.id && state === "idle");
  vm.observe({ ...observed, diskSets, hasDisks: observed.hasDisks && !hasReturned });
}

/** Finds out what the node has of an orphan. Disks that may be persistent get a label, so that they get a record. */
export async function describeOrphan(context: StepContext): Promise<KeptVm | undefined> {
  const { runtime, clock } = context.environment;
  const { vmId } = context.vm.life;
  const { diskSets } = runtime;
  const found = await runtime.describe(vmId);
  const mayLast = found?.description === undefined || hasLastingData(found.description.spec);
  if (mayLast && (await diskSets.hasDisks(vmId)) && (await diskSets.readLabel(vmId)) === undefined) {
    await diskSets.writeLabel(vmId, { id: newDiskSetId(vmId, clock.now()), hasRun: true });
  }
  await readDiskSets(context);
  return found;
}

/** From then on, the status contains their names and their last changes. */
export async function readSnapshots({ vm, environment }: StepContext): Promise<readonly VmSnapshot[]> {
  const { runtime } = environment;
  const { vmId } = vm.life;
  const [found, events] = await Promise.all([runtime.listSnapshots(vmId), runtime.listSnapshotEvents(vmId)]);
  const snapshots = found.map(({ name }) => name);
  const { observed } = vm.life;
  const read = { ...observed, snapshots, snapshotEvents: events.length === 0 ? undefined : events };
  const hasChanged = !isDeepStrictEqual([snapshots, events], [observed.snapshots, observed.snapshotEvents ?? []]);
  if (hasChanged && !vm.stopped.aborted) vm.observe(read);
  return found;
}
