/**
 * Keeps a volume for the groups and jobs that name it, also while they have no VM. Pure.
 * They do not count as its users in the store, because a restore must be able to give its name to another volume.
 */
import { BlixardError } from "#base/errors.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { namesVolume } from "#kinds/declared/group/kept-volumes.ts";
import { goodOf, targetOf } from "#kinds/declared/group/versions.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { type KindView, nameOf, type ObjectName, type PinnedVm } from "#kinds/kind.ts";
import { objectInUse } from "#kinds/object-errors.ts";
import { statusOfVolume, volumeKind } from "#kinds/declared/volume.ts";

/** The list is empty for other kinds, and for a lost volume, which has to make way for its backup. */
export function ownersOfVolume(view: KindView, { kind, project, name }: ObjectName): readonly ObjectName[] {
  const volume = kind === volumeKind.name ? view.object(volumeKind, project, name) : undefined;
  if (volume === undefined || statusOfVolume(view, volume).state === "lost") return [];
  const namesIt = (settings: Pick<PinnedVm, "vm"> | undefined): boolean => namesVolume(settings, name);
  const groups = view
    .objects(groupKind, { project })
    .filter((each) => [each.spec, goodOf(each), targetOf(each)].some(namesIt));
  const jobs = view.objects(jobKind, { project }).filter(({ spec }) => namesIt(spec));
  return [...groups.map((group) => nameOf(groupKind, group)), ...jobs.map((job) => nameOf(jobKind, job))];
}

/** @throws BlixardError OBJECT_IN_USE */
export function refuseOwnedVolume(view: KindView, deleted: ObjectName): void {
  const owners = ownersOfVolume(view, deleted);
  if (owners.length === 0) return;
  const { code, message } = objectInUse(deleted, owners);
  throw new BlixardError(code, message, { hint: "First change or delete what uses it." });
}
