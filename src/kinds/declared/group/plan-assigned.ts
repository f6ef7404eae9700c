/** Decides what a new or changed spec means for a group's versions and its count. Pure. */
import { create } from "@bufbuild/protobuf";
import type { Group, GroupAssigned, GroupVersion } from "#gen/api/blixard/v1/group_pb.ts";
import { type Change, ChangeSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { hasSameContent } from "#base/same-content.ts";
import { invalid } from "#model/names.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { type VmFieldName, vmFields } from "#model/vm/vm-fields.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import type { AssignRequest, EarlierVersion, Kind, KindView, ObjectOf, PinnedVm } from "../../kind.ts";
import { objectNotFound } from "../../object-errors.ts";
import { servicesOfPinned } from "../network/vm-services.ts";
import { changedVmFields, type GivenVm, labelsOfVms, pinVm, readGivenVm } from "../../vm-settings.ts";
import { volumeKind } from "../volume.ts";
import { hasDeclaredCount, hasVolume, mayOverlap, planCount, scalesItself, withCount } from "./group-spec.ts";
import {
  addVersion,
  assignedOf,
  cancelRelease,
  changesBetween,
  goodOf,
  neededVersionsOf,
  needsRelease,
  targetOf,
} from "./versions.ts";
import { hasNewMarks } from "#model/secret/credential-marks.ts";
import { NO_SECRETS } from "#model/secret/vm-secrets.ts";
import { pinSecrets } from "../secret/vm-secrets.ts";

/** @throws BlixardError to refuse the request */
export function planAssigned(
  kind: Kind<Group>,
  group: ObjectOf<Group>,
  view: KindView,
  { before, restatesVm, isApplied = false, returnsTo }: AssignRequest<Group>,
): GroupAssigned {
  const { spec, metadata } = group;
  const change = metadata.updated ?? create(ChangeSchema);
  const changed = [...changedVmFields(before?.spec, spec)];
  if (!hasSameContent(before?.metadata.labels, metadata.labels)) changed.push("labels");
  // After a failed release or an undo, the spec differs from what runs. A new count or label must not release it again.
  const amended = returnsTo
    ? goBack(group, view, returnsTo, change)
    : restatesVm || changed.some(needsRelease)
      ? release(group, view, pinVm(kind, group, view), change)
      : amend(group, changed, { ...readGivenVm(spec.vm), labels: labelsOfVms(kind, group) });
  const versioned = followOverlap({ ...group, assigned: amended }, before, view, change);
  const present = before?.assigned?.resumedCount ?? before?.assigned?.count;
  const wasDeclared = before !== undefined && hasDeclaredCount(before);
  const wanted = planCount(spec, isApplied && wasDeclared && !scalesItself(spec) ? undefined : present);
  requireOneWithVolume({ ...group, assigned: { ...versioned, count: wanted } });
  const [count, resumedCount] = spec.stopped === true ? [0, wanted] : [wanted, undefined];
  if (before === undefined) return { ...versioned, count, resumedCount };
  const why = `${change.caller} ${causeOfCount(before, group)}`;
  const assigned = withCount({ ...versioned, resumedCount }, count, change.time, why);
  if (wanted !== present) return { ...assigned, isCountDeclared: returnsTo?.isCountDeclared ?? isApplied };
  // Stopping and starting the group does not set its count.
  return count === versioned.count ? assigned : { ...assigned, isCountDeclared: wasDeclared };
}

function causeOfCount(before: Group, { spec }: ObjectOf<Group>): string {
  if (spec.stopped === true) return "stopped the group";
  if (before.spec?.stopped === true) return "started the group";
  return `changed the ${scalesItself(spec) ? "limits" : "count"}`;
}

/** The version has served before, so it has neither a job nor a canary. Its secrets have gone back first. */
function goBack(group: ObjectOf<Group>, view: KindView, earlier: EarlierVersion, created: Change): GroupAssigned {
  const secretVersions = pinSecrets(view, group.metadata.project, earlier.vm ?? NO_SECRETS) ?? {};
  const origin = { cause: "undo", restores: earlier.number, before: "" };
  const assigned = release(group, view, { ...earlier, secretVersions }, created, origin);
  return { ...assigned, triedSecretVersions: { ...assigned.triedSecretVersions, ...secretVersions } };
}

function release(
  group: ObjectOf<Group>,
  view: KindView,
  settings: PinnedVm,
  created: Change,
  origin: Partial<Pick<GroupVersion, "cause" | "restores" | "before">> = {},
): GroupAssigned {
  const target = targetOf(group);
  const same = [target, goodOf(group)].find((each) => each && !changesBetween(each, settings).some(needsRelease));
  if (same === undefined) {
    requireVolumes(view, group.metadata.project, settings);
    const cause = group.assigned === undefined ? "create" : "update";
    return addVersion(followServices(group, view, settings), view, {
      settings,
      created,
      cause,
      before: group.spec.before,
      ...origin,
    });
  }
  const message = `${created.caller} has returned to the settings of version ${same.number}`;
  const assigned = same === target ? group.assigned : cancelRelease(group, created, "undone", message);
  const amended = amend({ ...group, assigned }, changesBetween(same, settings), readGivenVm(settings.vm));
  if (!hasNewMarks(same.vm, settings.vm)) return amended;
  // That version has the same texts, so its next members get the marks.
  const { credentialMarks = [] } = settings.vm ?? {};
  const mark = (each: GroupVersion): GroupVersion =>
    each.number === same.number && each.vm ? { ...each, vm: { ...each.vm, credentialMarks } } : each;
  return { ...amended, versions: amended.versions.map(mark) };
}

/** Only new members follow another `overlap`, so it starts a release unless the request has started one already. */
function followOverlap(group: ObjectOf<Group>, before: Group | undefined, view: KindView, created: Change) {
  const assigned = assignedOf(group);
  const settings = targetOf(group) ?? assigned.versions[0];
  if (before?.spec === undefined || settings === undefined || before.spec.overlap === group.spec.overlap)
    return assigned;
  const isNew = assigned.versions[0]?.number !== assignedOf(before).versions[0]?.number;
  if (isNew || mayOverlap(before.spec, settings) === mayOverlap(group.spec, settings)) return assigned;
  const origin = settings === goodOf(group) ? { restores: settings.number } : { before: group.spec.before };
  return addVersion(group, view, { ...origin, settings, created, cause: "restart" });
}

/** New labels come with the new members. But if the services have turned to them already, the old members need them now. */
function followServices(group: ObjectOf<Group>, view: KindView, settings: PinnedVm): ObjectOf<Group> {
  const relabelled = { ...group, assigned: amend(group, ["labels"], readGivenVm(settings.vm)) };
  const isSelected = (good: GroupVersion | undefined): boolean =>
    good !== undefined && servicesOfPinned(view, group.metadata.project, good).length > 0;
  return !isSelected(goodOf(group)) && isSelected(goodOf(relabelled)) ? relabelled : group;
}

/** The good version changes too, because its members run beside the new ones, and a service may select by a new label. */
function amend(group: ObjectOf<Group>, fields: readonly VmFieldName[], given: GivenVm): GroupAssigned {
  const assigned = assignedOf(group);
  if (fields.length === 0) return assigned;
  const needed = neededVersionsOf(group);
  const versions = assigned.versions.map((each) => (needed.includes(each) ? withFields(each, fields, given) : each));
  return { ...assigned, versions };
}

/** A field that is not given returns to its default. */
export function withFields(version: GroupVersion, fields: readonly VmFieldName[], given: GivenVm): GroupVersion {
  const values = fields.map((name) => [name, vmFields[name].parse(given[name], name)] as const);
  return { ...version, vm: vmSpecToMessage({ ...readGivenVm(version.vm), ...Object.fromEntries(values) }) };
}

/** @throws BlixardError OBJECT_NOT_FOUND */
export function requireVolumes(view: KindView, project: string, { vm }: PinnedVm): void {
  for (const { name } of vm?.volumes.map(splitVolume) ?? []) {
    if (view.object(volumeKind, project, name) === undefined)
      throw objectNotFound({ kind: volumeKind.name, project, name }, "spec.vm.volumes");
  }
}

/** @throws BlixardError INVALID_ARGUMENT */
export function requireOneWithVolume(group: ObjectOf<Group>): void {
  const { spec } = group;
  if (Math.max(assignedOf(group).count, spec.max) <= 1 || !hasVolume(targetOf(group) ?? spec)) return;
  throw invalid(
    scalesItself(spec) ? "spec.max" : "spec.count",
    "a volume can be attached to one VM only, so this group can have only one member",
    "Keep the data in a VM or a group of its own, and let the members reach it over the network.",
  );
}
