/** A volume is neither attached nor detached while a job backs it up or restores it. Pure. */
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { projectOption } from "#model/project.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import type { KindView } from "#kinds/kind.ts";

type VmWithVolumes = Pick<VmIntent, "project" | "spec" | "restoreJobId">;

/**
 * A request can overtake a job that another server has just accepted. That job then fails, because it checks its volumes
 * by their IDs.
 * @throws BlixardError OBJECT_IN_USE
 */
export function refuseBusyVolumes(view: KindView, before: VmWithVolumes | undefined, next: VmWithVolumes): void {
  const { project, restoreJobId } = next;
  for (const name of namesOf(before).symmetricDifference(namesOf(next))) {
    const job = findJobWithVolume(view, project, name);
    if (job === undefined || job.id === restoreJobId) continue;
    throw new BlixardError("OBJECT_IN_USE", `a ${job.kind} job needs volume ${name} where it is`, {
      field: "spec.volumes",
      hint: `Wait for it with \`blixard backup job wait ${job.id}${projectOption(project)}\`, or cancel it.`,
    });
  }
}

export function findJobWithVolume(view: KindView, project: string, name: string): BackupJob | undefined {
  const needsIt = ({ disks, restore }: BackupJob): boolean =>
    disks.some((disk) => disk.volumeId !== "" && disk.name === name) ||
    Object.values(restore?.volumes ?? {}).includes(name);
  return view.backups.activeJobs
    .values()
    .find((job) => job.project === project && job.failure === undefined && needsIt(job));
}

function namesOf(vm: VmWithVolumes | undefined): ReadonlySet<string> {
  return new Set(vm?.spec.volumes.map((text) => splitVolume(text).name));
}
