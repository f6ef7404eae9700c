/**
 * A volume is neither attached nor detached while a job backs it up or restores it. Only the backup of a single volume lets
 * a VM take it, because it follows the volume there. Pure.
 */
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { projectOption } from "#model/project.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { backsUpVolume } from "#kinds/declared/backup/backup-records.ts";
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
    const job = namesOf(next).has(name)
      ? findJobAgainstAttach(view, project, name)
      : findJobWithVolume(view, project, name);
    if (job === undefined || job.id === restoreJobId) continue;
    throw new BlixardError("OBJECT_IN_USE", `a ${job.kind} job needs volume ${name} where it is`, {
      field: "spec.volumes",
      hint: `Wait for it with \`blixard backup job wait ${job.id}${projectOption(project)}\`, or cancel it.`,
    });
  }
}

export function findJobWithVolume(view: KindView, project: string, name: string): BackupJob | undefined {
  return jobsIn(view, project).find((job) => needsVolume(job, name));
}

/** Otherwise, the run of a job could take a volume between two steps of a fill. */
function findJobAgainstAttach(view: KindView, project: string, name: string): BackupJob | undefined {
  const fillsIt = ({ fill }: BackupJob): boolean =>
    fill?.isStarting === false && fill.volumes.some((volume) => volume.name === name);
  return jobsIn(view, project).find((job) => fillsIt(job) || (needsVolume(job, name) && !backsUpVolume(job)));
}

function jobsIn(view: KindView, project: string): IteratorObject<BackupJob> {
  return view.backups.activeJobs.values().filter((job) => job.project === project && job.failure === undefined);
}

function needsVolume({ disks, restore }: BackupJob, name: string): boolean {
  return (
    disks.some((disk) => disk.volumeId !== "" && disk.name === name) ||
    Object.values(restore?.volumes ?? {}).includes(name)
  );
}

function namesOf(vm: VmWithVolumes | undefined): ReadonlySet<string> {
  return new Set(vm?.spec.volumes.map((text) => splitVolume(text).name));
}
