/** The node's part of the rules in `model/vm/vm-volumes.ts`. Every step can be repeated after a crash. */
import { BlixardError, causeChain, toBlixardError, isPassing } from "#base/errors.ts";
import { hasLastingData } from "#model/vm/older-disks.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { diskProblemOf, diskWarningPrefix, isLeaving, type VolumeDisk, volumesKeyOf } from "#model/vm/vm-volumes.ts";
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
  const problems: string[] = [];
  let isComplete = true;
  for (const disk of spec.disks.toSorted(outerFirst)) {
    const { volume, path } = disk;
    let isFollowed = false;
    try {
      if (volume !== undefined) await unlessStopped(vm, followVolume(context, assignment, { ...disk, volume }));
      isFollowed = true;
      // A guest that has just booted has mounted them already, unless its image cannot.
      const isForGuest = volume === undefined ? path !== undefined : volume.state === "attached";
      if (isForGuest && vm.machine !== undefined)
        await unlessStopped(vm, environment.runtime.volumes.mount(vmId, disk));
    } catch (error) {
      vm.stopped.throwIfAborted();
      // A guest that does not answer must not keep its disks from being copied.
      isComplete &&= isFollowed;
      const failure = toBlixardError(error);
      const why = [causeChain(failure).join(": "), failure.hint].filter(Boolean).join(". ");
      // Users and `--wait` need not act while a server restarts.
      const problem = `${diskWarningPrefix(disk)}${diskProblemOf(disk)}${isPassing(failure) ? " yet" : ""}: ${why}`;
      problems.push(problem.slice(0, MAXIMUM_PROBLEM_LENGTH));
      if (vm.life.observed.volumes?.problems.includes(problems.at(-1) ?? "") !== true)
        environment.vmTelemetry.telemetry.logger.warn(problem, { "blixard.vm.id": vmId });
    }
  }
  // What is left is worth nothing when the VM leaves, so nobody should find it as older disks.
  if (!hasLastingData(spec)) await environment.runtime.diskSets.removeMark(vmId);
  const result = { key: volumesKeyOf(spec), instanceId, problems, isComplete };
  vm.observe(volumesFollowed(vm.life.observed, result, environment.clock.monotonicMs()));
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
  const file = { volumeId: volume.id, version: volume.timeMs };
  const pluggedBytes = vm.machine === undefined ? undefined : await volumes.pluggedBytes(vmId, disk);
  async function report(kind: "taken" | "unplugged"): Promise<void> {
    if (await environment.changeVolume({ ...file, kind, vmId, epoch })) return;
    throw new BlixardError("VM_STATE_CONFLICT", "the cluster has changed the volume or the VM meanwhile");
  }
  switch (volume.state) {
    case "waiting":
      return;
    case "arriving":
      await claimDisks(context, assignment);
      await volumes.stage(vmId, disk);
      return vm.copier.without(`volume ${name} was attached`, () => report("taken"));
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
      if (!(await volumes.has(file))) await claimDisks(context, assignment);
      if (await volumes.release(vmId, disk)) await environment.changeVolume({ ...file, kind: "stored" });
      // The copy may still have it. A user can go back to a copy that has ended.
      else await vm.copier.without(`volume ${name} is missing on the VM's node`, async () => {});
  }
}

/** Without a launch, the VM's directory may still be that of another life, or a copy that nobody has checked. */
async function claimDisks(context: StepContext, assignment: VmAssignment): Promise<void> {
  const damage = context.vm.machine === undefined ? await chooseDisks(context, assignment) : undefined;
  if (damage !== undefined) throw new BlixardError("DISK_MISSING", `the copy of the VM's disks is damaged: ${damage}`);
  await markDisksAsRun(context.environment.runtime.diskSets, assignment);
}
