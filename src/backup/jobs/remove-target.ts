/** Removes what is left of a target that has no backups. The file that marks it goes last, so a repetition continues. */
import { removeVersionsOf } from "../stores/hidden-objects.ts";
import { LOCKS, TARGET_FILE } from "../stores/object-store.ts";
import type { Job } from "./job.ts";
import { pruneChunks } from "./prune-chunks.ts";

/** Returns whether the place is no longer a target. */
export async function removeEmptyTarget(job: Job): Promise<boolean> {
  const { repository } = job;
  const { objects } = repository;
  if ((await objects.stat(TARGET_FILE)) === undefined) return true;

  async function isUnused(): Promise<boolean> {
    const { projectIds = {} } = await repository.check();
    // A backup writes its manifest before it removes its lock, so this order sees one of them.
    const hasJobs = (await objects.list(LOCKS)).length > 0;
    return !hasJobs && Object.keys(projectIds).length <= 1 && (await repository.listBackupIds()).length === 0;
  }

  if (!(await isUnused()) || !(await pruneChunks(job)).isComplete || !(await isUnused())) return false;
  await objects.delete(TARGET_FILE);
  await removeVersionsOf(objects, TARGET_FILE);
  await objects.flush();
  return true;
}
