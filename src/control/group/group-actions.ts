/**
 * The requests that only groups have. Each returns the changed group, or throws a BlixardError to refuse. Pure.
 *
 * An undo leaves the spec alone, unlike `kubectl rollout undo`, so that `diff` shows that the group runs something else
 * than the file. It keeps labels and the values of secrets, because services select by the first, and an old password
 * does not work. Right after a failed release it is refused without `--to`: a user who was a second slower than the
 * leader would go back twice.
 */
import { type Group, type GroupVersion, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import type { Change } from "#gen/api/blixard/v1/object_pb.ts";
import { NO_SECRETS } from "#model/secret/vm-secrets.ts";
import { BlixardError } from "#base/errors.ts";
import { invalid } from "#model/names.ts";
import { vmFieldEntries } from "#model/vm/vm-fields.ts";
import type { KindView, ObjectOf, PinnedVm } from "#kinds/kind.ts";
import { pinSecrets } from "#kinds/declared/secret/vm-secrets.ts";
import { findPinnedImage, imageOfPinned, readGivenVm } from "#kinds/vm-settings.ts";
import { groupFields, scalesItself, withCount } from "#kinds/declared/group/group-spec.ts";
import { requireOneWithVolume, requireVolumes, withFields } from "#kinds/declared/group/plan-assigned.ts";
import {
  addVersion,
  assignedOf,
  cancelRelease,
  changesBetween,
  goodOf,
  isInProgress,
  needsRelease,
  versionOf,
} from "#kinds/declared/group/versions.ts";

type Stored = ObjectOf<Group>;

export function planScale(group: Stored, count: number | undefined, { time, caller }: Change): Stored {
  const { spec, metadata } = group;
  if (count === undefined) throw invalid("count", "a value is required", "Give the number of members.");
  groupFields.count.parse(count, "count");
  if (scalesItself(spec) && (count < spec.min || count > spec.max)) {
    const hint = `Change its limits: \`blixard group update ${metadata.name} --min N --max N\`.`;
    throw invalid("count", `the group scales itself from ${spec.min} to ${spec.max} members`, hint);
  }
  const assigned = withCount(
    { ...assignedOf(group), resumedCount: undefined, isCountDeclared: false },
    count,
    time,
    `${caller} changed the count`,
  );
  const scaled = { ...group, assigned, spec: { ...spec, stopped: undefined, ...(!scalesItself(spec) && { count }) } };
  requireOneWithVolume(scaled);
  return scaled;
}

export function planPromote(group: Stored, change: Change): Stored {
  const assigned = assignedOf(group);
  const [newest, ...older] = assigned.versions;
  if (newest?.release === undefined || !isInProgress(newest))
    throw conflict(group, "has no release in progress", historyHint(group));
  const release = { ...newest.release, promoted: newest.release.promoted ?? change };
  return { ...group, assigned: { ...assigned, versions: [{ ...newest, release }, ...older] } };
}

/** A group without a good version tries its newest one again, with its job. */
export function planRestart(group: Stored, view: KindView, created: Change): Stored {
  const [newest] = assignedOf(group).versions;
  if (newest === undefined || isInProgress(newest)) {
    const hint = `Wait for its end, or end it with \`blixard group undo ${group.metadata.name}\`.`;
    throw conflict(group, "has a release in progress", hint);
  }
  const good = goodOf(group);
  const origin = good === undefined ? { before: group.spec.before } : { restores: good.number };
  return {
    ...group,
    assigned: addVersion(group, view, { ...origin, settings: good ?? newest, created, cause: "restart" }),
  };
}

/** @param toVersion 0: the good version during a release, and otherwise the one that was good before it */
export function planUndo(group: Stored, view: KindView, toVersion: number, created: Change): Stored {
  const good = goodOf(group);
  if (good === undefined)
    throw conflict(group, "has no good version to which it could return", "Correct its settings, or delete it.");
  if (toVersion === good.number || (toVersion === 0 && isInProgress(assignedOf(group).versions[0])))
    return { ...group, assigned: cancelRelease(group, created, "undone", `${created.caller} has undone it`) };
  const wanted = toVersion === 0 ? findEarlier(group, good) : versionOf(group, toVersion);
  if (wanted?.release?.state !== ReleaseState.SUCCEEDED) {
    const which = toVersion === 0 ? "earlier version" : `version ${toVersion}`;
    throw conflict(group, `has no ${which} whose release has succeeded`, historyHint(group));
  }
  const settings = restoreSettings(group, view, wanted, good);
  const undone = {
    ...group,
    assigned: addVersion(group, view, { settings, created, cause: "undo", restores: wanted.number }),
  };
  requireOneWithVolume(undone);
  return undone;
}

function findEarlier(group: Stored, good: GroupVersion): GroupVersion | undefined {
  const [newest, ...older] = assignedOf(group).versions;
  // The release may have failed a moment before the user ended it. Nobody wants to go back twice then.
  if (newest !== good) {
    const hint = `To go further back, name a version with --to. ${historyHint(group)}`;
    throw conflict(group, `has already returned from version ${newest?.number} to version ${good.number}`, hint);
  }
  return older.find(
    (each) => each.release?.state === ReleaseState.SUCCEEDED && changesBetween(each, good).some(needsRelease),
  );
}

/** Labels and limits stay, because services select by them. So do secrets, because an old password no longer works. */
function restoreSettings(group: Stored, view: KindView, wanted: GroupVersion, good: GroupVersion): PinnedVm {
  const { project } = group.metadata;
  if (findPinnedImage(view, project, wanted) === undefined) {
    const what = `${wanted.template === "" ? "image" : "template"} ${wanted.vm?.image}`;
    const fate = view.images.has(imageOfPinned(project, wanted)) ? "has other content now" : "has been deleted";
    throw new BlixardError("IMAGE_NOT_FOUND", `version ${wanted.number} needs ${what}, which ${fate}`, {
      hint: "Bring it back under this name, or update the group with another one.",
    });
  }
  requireVolumes(view, project, wanted);
  const secretVersions = pinSecrets(view, project, wanted.vm ?? NO_SECRETS, good.secretVersions) ?? {};
  const staying = vmFieldEntries.flatMap(([name]) => (needsRelease(name) ? [] : name));
  const settings = { ...withFields(wanted, staying, readGivenVm(good.vm)), secretVersions };
  if (changesBetween(settings, good).length > 0 || !changesBetween(wanted, good).includes("secrets")) return settings;
  throw conflict(
    group,
    `differs from version ${wanted.number} only in the value of a secret, which an undo does not change`,
    "Give the secret its earlier value with `blixard secret update`, or name an older version with --to.",
  );
}

function conflict({ metadata }: Stored, problem: string, hint: string): BlixardError {
  return new BlixardError("GROUP_STATE_CONFLICT", `group ${metadata.name} ${problem}`, { hint });
}

function historyHint({ metadata }: Stored): string {
  return `\`blixard group history ${metadata.name}\` shows its versions.`;
}
