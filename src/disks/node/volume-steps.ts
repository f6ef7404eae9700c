/**
 * The node's part of the rules in `disks/rules/vm-volumes.ts`. Every step can be repeated after a crash.
 *
 * A copy gets a volume before the guest does. Nobody writes to the volume then, so the VM can fail over at any moment:
 * before the store says that it has the volume, it waits for it, and afterwards both nodes have it. The copy's node may
 * have the detached file already, but two files that were made after a crash need not be equal, so the data is sent and
 * compared. The price is that an attach takes as long as that transfer.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError, causeChain, toBlixardError, isPassing } from "#base/errors.ts";
import { retryWhile, succeeds, unlessAborted } from "#base/waiting.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { VmDisk, VolumeReport } from "#model/vm/vm-disk.ts";
import {
  describeVmDisk,
  diskProblemsOf,
  doneReportOf,
  isLeaving,
  isOwn,
  type VmVolumeChange,
  type VolumeDisk,
  volumeDisksOf,
} from "../rules/vm-volumes.ts";
import { GuestEndedError, type StagedArchive } from "../protocol/volumes.ts";
import { copyUnusable } from "./copy-observation.ts";
import { needsMount, volumesFollowed, volumesInterrupted, WAITING_FOR_VOLUME } from "./volume-observation.ts";
import { markDisksAsRun } from "./claim-disks.ts";
import { chooseDisks, releaseReplacedFiles, setOtherFilesAside } from "./disk-steps.ts";
import { type StepContext, unlessStopped } from "#agent/vm/step-context.ts";
import type { StepOrder } from "#agent/vm/step-effects.ts";
import { archiveOfVolume } from "#model/image/file-archives.ts";

const MAXIMUM_PROBLEM_LENGTH = 600;
/** The node of the copy may not have heard of a volume yet, or may restart. A guest's writes wait just as long for it. */
const COPY_PATIENCE_MS = 20_000;
const COPY_RETRY = { initialMs: 50, maximumMs: 1_000 };

/**
 * A disk that fails holds up neither the others nor the VM. The status says why, and it is tried again.
 * @param signal interrupts a transfer to the copy, and a wait for the guest. The next step of this kind continues them
 */
export async function followVolumes(
  context: StepContext,
  { assignment }: StepOrder,
  signal: AbortSignal,
): Promise<void> {
  const { vm, environment } = context;
  const { spec, vmId } = assignment;
  const instanceId = vm.machine?.instanceId;
  const reports: VolumeReport[] = [];
  const disks = volumeDisksOf(spec);
  await unlessStopped(vm, setOtherFilesAside(context, assignment));
  for (const disk of disks.toSorted(outerFirst)) {
    const failure = await followDisk(context, assignment, disk, signal);
    if (failure !== undefined && signal.aborted) return vm.observe(volumesInterrupted(vm.life.observed));
    reports.push({ ...doneReportOf(disk), ...failure });
  }
  await unlessStopped(vm, succeeds(releaseReplacedFiles(context, assignment)));
  const known = new Set(diskProblemsOf(disks, vm.life.observed.volumes?.reports));
  for (const problem of new Set(diskProblemsOf(disks, reports)).difference(known)) {
    environment.vmTelemetry.telemetry.logger.warn(problem, { "blixard.vm.id": vmId });
  }
  vm.observe(volumesFollowed(vm.life.observed, spec, { reports, instanceId }, environment.clock.monotonicMs()));
}

type DiskFailure = Pick<VolumeReport, "isDone" | "isPassing" | "problem">;

async function followDisk(
  context: StepContext,
  assignment: VmAssignment,
  disk: VolumeDisk,
  signal: AbortSignal,
): Promise<DiskFailure | undefined> {
  const { vm, environment } = context;
  let isDone = false;
  try {
    await unlessStopped(vm, followVolume(context, assignment, disk, signal));
    // A guest that does not answer must not keep its disks from being copied.
    isDone = true;
    if (needsMount(vm.life.observed, disk))
      await unlessAborted(environment.runtime.volumes.mount(assignment.vmId, disk, assignment.spec), signal);
    return undefined;
  } catch (error) {
    vm.stopped.throwIfAborted();
    const failure = toBlixardError(error);
    const why = [causeChain(failure).join(": "), failure.hint].filter(Boolean).join(". ");
    // The next attempt needs no guest, or has a new one.
    const passes = isPassing(failure) || failure instanceof GuestEndedError;
    const what = `it cannot be ${isLeaving(disk) ? "detached" : "attached"}${passes ? " yet" : ""}`;
    const problem = failure.code === "DISK_NOT_GROWN" ? why : `${what}: ${why}`;
    return { isDone, isPassing: passes, problem: problem.slice(0, MAXIMUM_PROBLEM_LENGTH) };
  }
}

/** A disk that is mounted inside another one comes after it, and leaves before it. */
function outerFirst(left: VmDisk, right: VmDisk): number {
  const rankOf = (disk: VmDisk): number => (isLeaving(disk) ? -1 : 1) * (disk.path?.length ?? 0);
  return rankOf(left) - rankOf(right);
}

async function followVolume(
  context: StepContext,
  assignment: VmAssignment,
  disk: VolumeDisk,
  signal: AbortSignal,
): Promise<void> {
  const { vm, environment } = context;
  const { volumes } = environment.runtime;
  const { vmId } = assignment;
  const { name, volume } = disk;
  const what = `a change of ${describeVmDisk(disk)}`;
  const file = { volumeId: volume.id, diskSetId: volume.nextSetId };
  const pluggedBytes = vm.machine === undefined ? undefined : await volumes.pluggedBytes(vmId, disk);
  async function report(kind: VmVolumeChange["kind"], epoch = assignment.epoch): Promise<void> {
    if (await environment.changeVolume({ ...file, kind, vmId, epoch })) return;
    // The next assignment says what to do instead, so this trouble passes.
    throw new BlixardError("STORE_UNAVAILABLE", "the cluster has changed the volume or the VM meanwhile");
  }
  // Another VM may get the volume next.
  if (isLeaving(disk)) await vm.copies.awaitOldGuest(signal);
  switch (volume.state) {
    case "waiting":
      return;
    case "arriving": {
      // A recovered store has forgotten that the guest has this disk.
      if (isOwn(disk) && pluggedBytes !== undefined) return report("taken");
      if (pluggedBytes !== undefined) throw hasForgottenDisk(name);
      const damage = await claimDisks(context, assignment);
      if (damage !== undefined) refuseArrival(context, assignment, damage);
      await volumes.stage(vmId, disk, await fetchArchive(context, assignment, disk, signal));
      const copy = await vm.copies.change(what, async (route) => {
        if (route !== undefined)
          await withPatience(environment.clock, signal, () => volumes.sendStaged(vmId, disk, route, signal));
        return route;
      });
      return report("taken", copy?.epoch);
    }
    case "attached":
      if (vm.machine === undefined || (pluggedBytes ?? 0) >= disk.sizeBytes) return;
      return vm.copies.change(what, () => volumes.plug(vmId, disk));
    case "leaving":
      if (pluggedBytes !== undefined) {
        await volumes.unmount(vmId, disk, assignment.spec);
        await vm.copies.change(what, () => volumes.unplug(vmId, disk));
      }
      return report("unplugged");
    case "released":
      // The guest has got the volume again, and would write to a file that must never change.
      if (pluggedBytes !== undefined) throw hasForgottenDisk(name);
      if (volume.isRecovered === true && (await hasDisk(context, assignment, disk))) return report("unreleased");
      // The assignment may be outdated, and the file's record gone. From here on, `mayRelease` keeps the record.
      if (!(await volumes.has(file))) await report("unplugged");
      // The copy may still have it. A user can go back to a copy that has ended.
      if (!(await release(context, assignment, disk)))
        return vm.copies.end(`volume ${name} is missing on the VM's node`);
      if (await environment.changeVolume({ ...file, kind: "stored" })) return;
      throw new BlixardError("STORE_UNAVAILABLE", "the cluster has not recorded the file on this node");
  }
}

/** @throws BlixardError IMAGE_NOT_FOUND, because an empty volume must not take the place of the user's data */
async function fetchArchive(
  { environment }: StepContext,
  { project }: VmAssignment,
  { volume: { archive } }: VolumeDisk,
  signal: AbortSignal,
): Promise<StagedArchive | undefined> {
  if (archive === undefined) return undefined;
  const manifest = await environment.resolveImage(archiveOfVolume(project, archive).name, archive);
  const path = (await environment.images.materialize(manifest, signal)).archivePaths?.get(archive);
  if (path === undefined) throw new BlixardError("IMAGE_NOT_FOUND", "the files that it begins with are missing");
  return { path, signal };
}

function hasForgottenDisk(name: string): BlixardError {
  const hint = "The cluster has no record of that disk. Save its data from within the guest, and restart the VM.";
  return new BlixardError("VM_STATE_CONFLICT", `the guest has another disk named ${name}`, { hint });
}

/** A start that waits for the disk fails as its launch would, so that the VM can go back to its older disks. */
function refuseArrival({ vm, environment }: StepContext, assignment: VmAssignment, damage: string): never {
  const { observed } = vm.life;
  if (observed.reason === WAITING_FOR_VOLUME && !vm.stopped.aborted)
    vm.observe(copyUnusable(observed, assignment, damage, environment.clock.now()));
  throw new BlixardError("DISK_MISSING", `the copy of the VM's disks is damaged: ${damage}`);
}

function withPatience(clock: Clock, signal: AbortSignal, send: () => Promise<void>): Promise<void> {
  let waitedMs = 0;
  let lastMs = clock.monotonicMs();
  function mayRetry(error: unknown): boolean {
    // A long attempt has probably sent data, so it counts only in part.
    waitedMs += Math.min(clock.monotonicMs() - lastMs, COPY_PATIENCE_MS / 3);
    lastMs = clock.monotonicMs();
    return toBlixardError(error).code === "NODE_UNREACHABLE" && waitedMs < COPY_PATIENCE_MS;
  }
  return retryWhile({ clock, backoff: COPY_RETRY, signal }, mayRetry, send);
}

async function hasDisk(context: StepContext, assignment: VmAssignment, { name }: VolumeDisk): Promise<boolean> {
  await claimDisks(context, assignment);
  return (await context.environment.runtime.diskSets.listDisks(assignment.vmId)).includes(name);
}

/** Resolves with whether the node has the volume's file. A damaged file counts as missing, but damage to other disks does not matter. */
async function release(context: StepContext, assignment: VmAssignment, disk: VolumeDisk): Promise<boolean> {
  const { runtime } = context.environment;
  const { vmId } = assignment;
  const isReleased = await runtime.volumes.has({ volumeId: disk.volume.id, diskSetId: disk.volume.nextSetId });
  const hasDamage = !isReleased && (await claimDisks(context, assignment)) !== undefined;
  if (hasDamage && (await runtime.checkCopy(vmId, "start", [disk.name])) !== undefined) return false;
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
