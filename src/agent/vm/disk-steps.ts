/** Steps that keep a copy of a VM's disks, choose the disks from which it starts, and delete those that nobody needs. */
import { isDeepStrictEqual } from "node:util";
import { momentOf } from "#base/clock.ts";
import { toBlixardError } from "#base/errors.ts";
import { succeeds, unlessAborted } from "#base/waiting.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { VmSnapshot } from "#model/vm/vm-snapshot.ts";
import { copyDamaged, copyKept } from "../state/copy-observation.ts";
import { settle, vmRemoved } from "../state/vm-observation.ts";
import { claimEmptyDisks, claimOwnDisks, setDisksAside } from "./claim-disks.ts";
import { type StepContext, unlessStopped } from "./step-context.ts";
import type { StepOrder } from "./step-effects.ts";

export async function keepCopy(context: StepContext, order: StepOrder, signal: AbortSignal): Promise<void> {
  const { vm, environment } = context;
  const { clock, runtime, vmTelemetry } = environment;
  const { assignment } = order;
  const { vmId, vmName } = assignment;
  const { hasDisks, copyCheckAtMs } = vm.life.observed;
  let damage = hasDisks ? await runtime.checkCopy(vmId, "idle") : undefined;
  if (damage === undefined && copyCheckAtMs === undefined) damage = await prepareCopy(context, order, signal);
  if (damage === undefined) return vm.observe(copyKept(vm.life.observed, assignment, momentOf(clock)));
  const message = `the copy of the disks of VM ${vmName} is damaged: ${damage}. The cluster makes a new one`;
  vmTelemetry.telemetry.logger.warn(message, { "blixard.vm.id": vmId });
  vm.observe(copyDamaged(vm.life.observed, assignment, damage, clock.now()));
}

/** @returns what is wrong with an existing copy */
async function prepareCopy(context: StepContext, order: StepOrder, signal: AbortSignal): Promise<string | undefined> {
  const { vm, environment, image } = context;
  const { runtime } = environment;
  const { assignment, trace } = order;
  const { vmId, project, vmName, spec, epoch, rootResetTimeMs, restoredEpoch } = assignment;
  const { hasDisks } = vm.life.observed;
  await claimEmptyDisks(runtime.diskSets, assignment);
  await readSetAsideDisks(context);
  const files = await image.materialize(assignment, trace, signal);
  try {
    const request = {
      vmId,
      project,
      vmName,
      spec,
      image: files,
      hasDisks: hasDisks || restoredEpoch !== undefined,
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

/** Call this before a launch. @returns what is wrong with the disks, if they are a copy on which no guest has run */
export async function chooseDisks(context: StepContext, assignment: VmAssignment): Promise<string | undefined> {
  const { vm, environment } = context;
  const { runtime } = environment;
  const { diskSets } = runtime;
  const { vmId, spec, restoredEpoch } = assignment;
  const { hasDisks, lastExit } = vm.life.observed;
  await claimOwnDisks(diskSets, assignment, hasDisks);
  await readSetAsideDisks(context);
  // A copy has brought them along.
  await succeeds(readSnapshots(context));
  const mayBeCopy = spec.diskCopies > 1 && (hasDisks || restoredEpoch !== undefined) && lastExit === undefined;
  const isCopy = mayBeCopy && (await diskSets.readMark(vmId))?.hasRun !== true;
  return isCopy ? runtime.checkCopy(vmId, "start") : undefined;
}

/** It happens before it is reported. After a crash in between, repeating it has no effect. */
export async function removeVm(context: StepContext, { assignment, trace }: StepOrder): Promise<void> {
  const { vm, environment } = context;
  const { runtime, vmTelemetry } = environment;
  const { diskSets } = runtime;
  const { vmId } = assignment;
  const remove = async (): Promise<void> => {
    // Otherwise, the VM only leaves this node, or goes to the trash.
    const isDeleted = assignment.operationKind === "delete" && assignment.purgeTimeMs === undefined;
    if (!isDeleted) await setDisksAside(diskSets, assignment);
    await runtime.remove(vmId);
    if (isDeleted) for (const { epoch } of await diskSets.list(vmId)) await diskSets.remove(vmId, epoch);
    await readSetAsideDisks(context);
  };
  await unlessStopped(vm, environment.logs.leave(assignment));
  await unlessStopped(vm, vmTelemetry.telemetry.tracing.run(trace.parent ?? undefined, remove));
  vm.observe(settle(vmRemoved(vm.life.observed), assignment));
}

export async function deleteOlderDisks(context: StepContext, { assignment }: StepOrder): Promise<void> {
  const { vm, environment } = context;
  const { vmId, obsoleteDisks = [] } = assignment;
  for (const epoch of obsoleteDisks) await unlessStopped(vm, environment.runtime.diskSets.remove(vmId, epoch));
  await readSetAsideDisks(context);
}

/** From then on, the status contains them. */
export async function readSetAsideDisks({ vm, environment }: StepContext): Promise<void> {
  const setAsideDisks = await environment.runtime.diskSets.list(vm.life.vmId);
  const isNews = !isDeepStrictEqual(setAsideDisks, vm.life.observed.setAsideDisks);
  if (isNews && !vm.stopped.aborted) vm.observe({ ...vm.life.observed, setAsideDisks });
}

/** From then on, the status contains their names. */
export async function readSnapshots({ vm, environment }: StepContext): Promise<readonly VmSnapshot[]> {
  const found = await environment.runtime.listSnapshots(vm.life.vmId);
  const snapshots = found.map(({ name }) => name);
  const hasChanged = !isDeepStrictEqual(snapshots, vm.life.observed.snapshots);
  if (hasChanged && !vm.stopped.aborted) vm.observe({ ...vm.life.observed, snapshots });
  return found;
}
