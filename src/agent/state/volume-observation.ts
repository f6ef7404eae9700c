/** What a node knows about the volumes of a VM, and when it has to look at them again. Pure. */
import { backoffMs } from "#base/waiting.ts";
import type { VmAssignment, VmSpec } from "#model/vm/vm.ts";
import { volumesKeyOf } from "#model/vm/vm-volumes.ts";
import { acknowledge, enterState, type FollowedVolumes, type VmObservation } from "./vm-observation.ts";

export const WAITING_FOR_VOLUME = "waiting_for_volume";
const RETRY = { initialMs: 250, maximumMs: 10_000 };

/** Undefined if it is about another machine than the present one. */
export function followedVolumes({ volumes, machine }: VmObservation): FollowedVolumes | undefined {
  return volumes?.instanceId === machine?.instanceId ? volumes : undefined;
}

/** Monotonic time at which the node has to follow the volumes. Undefined: there is nothing to do. */
export function volumesDueAtMs(spec: VmSpec, observed: VmObservation): number | undefined {
  // Only a guest that runs can mount and unmount.
  if (observed.machine !== undefined && observed.machine.phase !== "ready") return undefined;
  const followed = followedVolumes(observed);
  if (followed?.key === volumesKeyOf(spec)) return followed.retryAtMs;
  const hasWork = spec.disks.some(({ volume, path }) => volume !== undefined || path !== undefined);
  return hasWork || followed !== undefined ? 0 : undefined;
}

/** The VM's new machine has these volumes from its start. Its guest is still asked whether it has mounted them. */
export function withMachineVolumes(observed: VmObservation, key: string | undefined): VmObservation {
  if (key === undefined || key === "") return observed;
  const { instanceId } = observed.machine ?? {};
  return { ...observed, volumes: { key, instanceId, problems: [], isComplete: true, failures: 0, retryAtMs: 0 } };
}

/** Undefined while there is something left to do to the machine. */
export function reportedVolumesKey(observed: VmObservation): string | undefined {
  const followed = followedVolumes(observed);
  return followed?.isComplete === true && followed.key !== "" ? followed.key : undefined;
}

export function volumesFollowed(
  observed: VmObservation,
  result: Pick<FollowedVolumes, "key" | "instanceId" | "problems" | "isComplete">,
  nowMs: number,
): VmObservation {
  const earlier = observed.volumes?.key === result.key ? observed.volumes.failures : 0;
  const hasFailed = result.problems.length > 0;
  const retryAtMs = hasFailed ? nowMs + backoffMs(earlier, RETRY) : undefined;
  const { machine } = observed;
  return {
    ...observed,
    volumes: { ...result, failures: hasFailed ? earlier + 1 : 0, retryAtMs },
    // They must also apply to a new disk.
    machine: machine && { ...machine, limits: undefined },
  };
}

export function awaitsVolume(
  observed: VmObservation,
  assignment: VmAssignment,
  name: string,
  timeMs: number,
): VmObservation {
  const message = `it waits for volume ${name}; \`blixard volume get ${name}\` says where its data is`;
  return enterState(acknowledge(observed, assignment), "preparing", WAITING_FOR_VOLUME, message, timeMs);
}
