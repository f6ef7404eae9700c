/** The node's part of the rules in `model/vm/vm-volumes.ts`. Every step can be repeated after a crash. */
import { BlixardError, causeChain, toBlixardError, isPassing } from "#base/errors.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { VmDisk, VolumeReport } from "#model/vm/vm-disk.ts";
import { doneReportOf, isLeaving, type VolumeDisk } from "#model/vm/vm-volumes.ts";
import { volumesFollowed } from "../state/volume-observation.ts";
import { markDisksAsRun } from "./claim-disks.ts";
import { chooseDisks } from "./disk-steps.ts";
import { type StepContext, unlessStopped } from "./step-context.ts";
import type { StepOrder } from "./step-effects.ts";

const MAXIMUM_PROBLEM_LENGTH = 600;

/** A disk that fails holds up neither the others nor the VM. The status says why, and it is tried again. */
export async function followVolumes(context: StepContext, { assignment }: StepOrder): Promise<void> {
  const { vm, environment } = context;
  const { spec, vmId } = assignment;
  const instanceId = vm.machine?.instanceId;
  const reports: VolumeReport[] = [];
  const problems: string[] = [];
  for (const disk of spec.disks.toSorted(outerFirst)) {
    const { name, volume } = disk;
    const failure = await followDisk(context, assignment, disk);
    if (volume !== undefined) reports.push({ ...doneReportOf({ ...disk, volume }), ...failure });
    if (failure !== undefined) problems.push(`${volume === undefined ? "disk" : "volume"} ${name}: ${failure.problem}`);
  }
  for (const problem of new Set(problems).difference(new Set(vm.life.observed.volumes?.problems))) {
    environment.vmTelemetry.telemetry.logger.warn(problem, { "blixard.vm.id": vmId });
  }
  vm.observe(
    volumesFollowed(vm.life.observed, spec, { reports, instanceId, problems }, environment.clock.monotonicMs()),
  );
}

type DiskFailure = Pick<VolumeReport, "isDone" | "isPassing" | "problem">;

async function followDisk(
  context: StepContext,
  assignment: VmAssignment,
  disk: VmDisk,
): Promise<DiskFailure | undefined> {
  const { vm, environment } = context;
  const { volume, path } = disk;
  let isDone = false;
  try {
    if (volume !== undefined) await unlessStopped(vm, followVolume(context, assignment, { ...disk, volume }));
    // A guest that does not answer must not keep its disks from being copied.
    isDone = true;
    // A guest that has just booted has mounted them already, unless its image cannot.
    const isForGuest = volume === undefined ? path !== undefined : volume.state === "attached";
    if (isForGuest && vm.machine !== undefined)
      await unlessStopped(vm, environment.runtime.volumes.mount(assignment.vmId, disk));
    return undefined;
  } catch (error) {
    vm.stopped.throwIfAborted();
    const failure = toBlixardError(error);
    const why = [causeChain(failure).join(": "), failure.hint].filter(Boolean).join(". ");
    const problem = `it cannot be ${isLeaving(disk) ? "detached" : "attached"}${isPassing(failure) ? " yet" : ""}: ${why}`;
    return { isDone, isPassing: isPassing(failure), problem: problem.slice(0, MAXIMUM_PROBLEM_LENGTH) };
  }
}

/** A disk that is mounted inside another one comes after it, and leaves before it. */
function outerFirst(left: VmDisk, right: VmDisk): number {
  const rankOf = (disk: VmDisk): number => (isLeaving(disk) ? -1 : 1) * (disk.path?.length ?? 0);
  return rankOf(left) - rankOf(right);
}

async function followVolume(context: StepContext, assignment: VmAssignment, disk: VolumeDisk): Promise<void> {
  const { vm, environment } = context;
  const { volumes } = environment.runtime;
  const { vmId, epoch } = assignment;
  const { name, volume } = disk;
  const file = { volumeId: volume.id, diskSetId: volume.nextSetId };
  const pluggedBytes = vm.machine === undefined ? undefined : await volumes.pluggedBytes(vmId, disk);
  async function report(kind: "taken" | "unplugged"): Promise<void> {
    if (await environment.changeVolume({ ...file, kind, vmId, epoch })) return;
    throw new BlixardError("VM_STATE_CONFLICT", "the cluster has changed the volume or the VM meanwhile");
  }
  switch (volume.state) {
    case "waiting":
      return;
    case "arriving": {
      const damage = await claimDisks(context, assignment);
      if (damage !== undefined)
        throw new BlixardError("DISK_MISSING", `the copy of the VM's disks is damaged: ${damage}`);
      await volumes.stage(vmId, disk);
      return vm.copier.without(`volume ${name} was attached`, () => report("taken"));
    }
    case "attached": {
      if (vm.machine === undefined || (pluggedBytes ?? 0) >= disk.sizeBytes) return;
      const reason = `volume ${name} ${pluggedBytes === undefined ? "was attached" : "grew"}`;
      return vm.copier.without(reason, () => volumes.plug(vmId, disk));
    }
    case "leaving":
      if (pluggedBytes !== undefined) {
        await volumes.unmount(vmId, disk);
        await vm.copier.without(`volume ${name} was detached`, () => volumes.unplug(vmId, disk));
      }
      return report("unplugged");
    case "released":
      // The copy may still have it. A user can go back to a copy that has ended.
      if (!(await release(context, assignment, disk)))
        return vm.copier.end(`volume ${name} is missing on the VM's node`);
      if (await environment.changeVolume({ ...file, kind: "stored" })) return;
      throw new BlixardError("STORE_UNAVAILABLE", "the cluster has not recorded the file on this node");
  }
}

/** Resolves with whether the node has the volume's file. A damaged file counts as missing, but damage to other disks does not matter. */
async function release(context: StepContext, assignment: VmAssignment, disk: VolumeDisk): Promise<boolean> {
  const { runtime } = context.environment;
  const { vmId } = assignment;
  const isReleased = await runtime.volumes.has({ volumeId: disk.volume.id, diskSetId: disk.volume.nextSetId });
  const hasDamage = !isReleased && (await claimDisks(context, assignment)) !== undefined;
  if (hasDamage && (await runtime.checkCopy(vmId, "start", disk.name)) !== undefined) return false;
  return runtime.volumes.release(vmId, disk);
}

/**
 * Without a launch, the VM's directory may still be that of another disk set, or a copy that nobody has checked.
 * @returns what is wrong with that copy
 */
async function claimDisks(context: StepContext, assignment: VmAssignment): Promise<string | undefined> {
  const damage = context.vm.machine === undefined ? await chooseDisks(context, assignment) : undefined;
  if (damage === undefined) await markDisksAsRun(context.environment.runtime.diskSets, assignment);
  return damage;
}
