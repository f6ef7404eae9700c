/** Tracks what a node knows about the volumes of a VM, and when it has to check them again. Pure. */
import { backoffMs } from "#base/waiting.ts";
import type { VmDisk, VolumeReport } from "#model/vm/vm-disk.ts";
import type { VmAssignment, VmSpec } from "#model/vm/vm.ts";
import {
  describeVmDisk,
  findVolumeReport,
  isLeaving,
  statusCommandOf,
  type VolumeDisk,
  volumeDisksOf,
  type VolumeFile,
} from "../rules/vm-volumes.ts";
import { acknowledge, enterState, type FollowedVolumes, type VmObservation } from "#agent/state/vm-observation.ts";

export const WAITING_FOR_VOLUME = "waiting_for_volume";
const RETRY = { initialMs: 250, maximumMs: 10_000 };

/** Undefined if it is about another machine than the present one. */
function followedVolumes({ volumes, machine }: VmObservation): FollowedVolumes | undefined {
  return volumes?.instanceId === machine?.instanceId ? volumes : undefined;
}

/** Monotonic time at which the node has to follow the volumes. Undefined: there is nothing to do. */
export function volumesDueAtMs(spec: VmSpec, observed: VmObservation): number | undefined {
  // Only a guest that runs can mount and unmount.
  if (observed.machine !== undefined && observed.machine.phase !== "ready") return undefined;
  const followed = followedVolumes(observed);
  if (followed !== undefined && isAbout(followed, spec)) return followed.retryAtMs;
  return volumeDisksOf(spec).length > 0 || followed !== undefined ? 0 : undefined;
}

function isAbout({ reports }: FollowedVolumes, spec: VmSpec): boolean {
  const disks = volumeDisksOf(spec);
  return (
    disks.length === reports.length && disks.every((disk) => findVolumeReport({ volumes: reports }, disk) !== undefined)
  );
}

/** A guest finds a disk without a path when it boots. Only a request shows whether its image can mount one. */
export function needsMount(observed: VmObservation, disk: VolumeDisk): boolean {
  const isKnown = findVolumeReport({ volumes: followedVolumes(observed)?.reports }, disk)?.problem === "";
  return observed.machine !== undefined && disk.volume.state === "attached" && (disk.path !== undefined || !isKnown);
}

/** Returns whether this assignment can still lead the node to turn one of the VM's disks into that file. */
export function mayRelease({ role, spec }: VmAssignment, observed: VmObservation, file: VolumeFile): boolean {
  const disk = volumeDisksOf(spec).find(({ volume }) => volume.id === file.volumeId);
  if (role !== "primary" || disk === undefined || !isLeaving(disk)) return false;
  const report = findVolumeReport({ volumes: observed.volumes?.reports }, disk);
  return disk.volume.nextSetId === file.diskSetId && !(report?.state === "released" && report.isDone);
}

/** The VM's new machine has these volumes from its start. Its guest is still asked whether it has mounted them. */
export function withMachineVolumes(observed: VmObservation, reports: readonly VolumeReport[] = []): VmObservation {
  if (reports.length === 0) return observed;
  const { instanceId } = observed.machine ?? {};
  return { ...observed, volumes: { reports, instanceId, failures: 0, retryAtMs: 0 } };
}

/** The store hears of the other steps from the node's own transaction, so they need no status. */
export function volumeReportsOf(observed: VmObservation): readonly VolumeReport[] {
  const { reports = [] } = followedVolumes(observed) ?? {};
  return reports.filter(({ state, problem }) => state === "attached" || state === "released" || problem !== "");
}

export function volumesFollowed(
  observed: VmObservation,
  spec: VmSpec,
  result: Pick<FollowedVolumes, "reports" | "instanceId">,
  nowMs: number,
): VmObservation {
  const earlier = observed.volumes !== undefined && isAbout(observed.volumes, spec) ? observed.volumes.failures : 0;
  const hasFailed = result.reports.some(({ problem }) => problem !== "");
  const retryAtMs = hasFailed ? nowMs + backoffMs(earlier, RETRY) : undefined;
  const { machine } = observed;
  return {
    ...observed,
    volumes: { ...result, failures: hasFailed ? earlier + 1 : 0, retryAtMs },
    // They must also apply to a new disk.
    machine: machine && { ...machine, limits: undefined },
  };
}

/** The step may have staged a file. So another one follows, also if the VM's disks become what they were before. */
export function volumesInterrupted(observed: VmObservation): VmObservation {
  const none = { reports: [], instanceId: observed.machine?.instanceId, failures: 0 };
  return { ...observed, volumes: { ...(followedVolumes(observed) ?? none), retryAtMs: 0 } };
}

export function awaitsVolume(
  observed: VmObservation,
  assignment: VmAssignment,
  disk: VmDisk,
  timeMs: number,
): VmObservation {
  const message = `it waits for ${describeVmDisk(disk)}; \`${statusCommandOf(disk, assignment.vmName)}\` says why`;
  return enterState(acknowledge(observed, assignment), "preparing", WAITING_FOR_VOLUME, message, timeMs);
}
