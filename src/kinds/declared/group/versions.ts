/**
 * The versions of a group: which one counts, how one is added, and which ones are forgotten. Pure.
 *
 * The request makes a version, not the leader: the answer can name it, and the caller's rights are checked against what
 * the members really get.
 */
import { create, toBinary } from "@bufbuild/protobuf";
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import {
  type Group,
  type GroupAssigned,
  GroupAssignedSchema,
  type GroupVersion,
  GroupVersionSchema,
  type Release,
  ReleasePhaseSchema,
  ReleaseSchema,
  ReleaseState,
} from "#gen/api/blixard/v1/group_pb.ts";
import type { Change } from "#gen/api/blixard/v1/object_pb.ts";
import { hasSameContent } from "#base/same-content.ts";
import { keyOfPair } from "#model/names.ts";
import { type VmFieldName, vmFields } from "#model/vm/vm-fields.ts";
import { differingFields } from "#model/vm/vm-update.ts";
import type { KindView, ObjectOf, PinnedVm, Use } from "../../kind.ts";
import { secretKind, versionOf as versionOfSecret } from "../secret/secret.ts";
import { readGivenVm, usesOfVm } from "../../vm-settings.ts";

/** Versions that are still needed stay beyond both limits. */
export const MAXIMUM_VERSIONS = 10;
/** The leader writes the whole group at each step of a release. */
export const MAXIMUM_HISTORY_BYTES = 192 * 1024;

type Versioned = Pick<Group, "assigned">;

export function assignedOf({ assigned }: Versioned): GroupAssigned {
  return assigned ?? create(GroupAssignedSchema);
}

export function versionOf(group: Versioned, wanted: number): GroupVersion | undefined {
  return assignedOf(group).versions.find(({ number }) => number === wanted);
}

export function isInProgress(version: GroupVersion | undefined): boolean {
  const state = version?.release?.state;
  return state === ReleaseState.PREPARING || state === ReleaseState.CANARY || state === ReleaseState.ROLLING;
}

export function goodOf(group: Versioned): GroupVersion | undefined {
  return versionOf(group, assignedOf(group).goodVersion);
}

/** Returns the version that all members will have if nothing fails. Undefined: no release has succeeded, and none runs. */
export function targetOf(group: Versioned): GroupVersion | undefined {
  const [newest] = assignedOf(group).versions;
  return isInProgress(newest) ? newest : goodOf(group);
}

/** Returns the newest version, unless the user has given it up, and the good one. What they use cannot be deleted. */
export function neededVersionsOf(group: ObjectOf<Group>): readonly GroupVersion[] {
  const { versions, goodVersion } = assignedOf(group);
  return versions.filter((each, index) => each.number === goodVersion || (index === 0 && !isGivenUp(group, each)));
}

/** Its release has ended, and it uses something that the group's settings no longer name. */
function isGivenUp(group: ObjectOf<Group>, version: GroupVersion): boolean {
  if (isInProgress(version) || goodOf(group) === undefined) return false;
  const { vm, template } = group.spec;
  const named = [vm, goodOf(group)?.vm].flatMap(usesOfVm);
  const isNamed = (use: Use): boolean => named.some((each) => hasSameContent(each, use));
  return version.vm?.image !== (template || vm?.image) || !usesOfVm(version.vm).every(isNamed);
}

export function changesBetween(before: PinnedVm, after: PinnedVm): readonly VmFieldName[] {
  const changes = new Set(differingFields(readGivenVm(before.vm), readGivenVm(after.vm)));
  if (before.imageDigest !== after.imageDigest) changes.add("image");
  if (!hasSameContent(before.secretVersions, after.secretVersions)) changes.add("secrets");
  return [...changes];
}

function namesOfChangedVariables(before: PinnedVm, after: PinnedVm): string[] {
  const changed = new Set(before.vm?.environment).symmetricDifference(new Set(after.vm?.environment));
  return [...new Set(changed.values().map(keyOfPair))].toSorted();
}

/** A single VM gets disks and volumes while it runs, but it could not give them back if the release failed. */
export function needsRelease(name: VmFieldName): boolean {
  return vmFields[name].change !== "at-once" || name === "disks" || name === "volumes";
}

export function withState(
  release: Release | undefined,
  state: ReleaseState,
  time: Timestamp | undefined,
  reason = "",
  message = "",
): Release {
  const next = { ...(release ?? create(ReleaseSchema)), reason, message };
  if (next.state === state) return next;
  return { ...next, state, stateTime: time, phases: [...next.phases, create(ReleasePhaseSchema, { state, time })] };
}

/** Ends the release in progress, if there is one. */
export function cancelRelease(group: Versioned, { time }: Change, reason: string, message: string): GroupAssigned {
  const assigned = assignedOf(group);
  const cancel = (version: GroupVersion): GroupVersion =>
    isInProgress(version)
      ? { ...version, release: withState(version.release, ReleaseState.CANCELLED, time, reason, message) }
      : version;
  return { ...assigned, versions: assigned.versions.map(cancel) };
}

interface NewVersion extends Pick<GroupVersion, "cause">, Partial<Pick<GroupVersion, "before" | "restores">> {
  readonly settings: PinnedVm;
  readonly created: Change;
}

/** Starts a release, which replaces the one in progress. */
export function addVersion(group: ObjectOf<Group>, view: KindView, { settings, ...origin }: NewVersion): GroupAssigned {
  const { vm, template, imageDigest, isImageShared, secretVersions } = settings;
  const [newest] = assignedOf(group).versions;
  const base = goodOf(group) ?? newest;
  const number = (newest?.number ?? 0) + 1;
  const version = create(GroupVersionSchema, {
    ...origin,
    number,
    vm,
    template,
    imageDigest,
    isImageShared,
    secretVersions,
    baseVersion: base?.number ?? 0,
    changes: base === undefined ? [] : [...changesBetween(base, settings)],
    changedVariables: base === undefined ? [] : namesOfChangedVariables(base, settings),
    release: withState(undefined, ReleaseState.PREPARING, origin.created.time),
  });
  const assigned = cancelRelease(group, origin.created, "replaced", `version ${number} has replaced it`);
  const inUse = Array.from(view.vmsOwnedBy(group.metadata.id), ({ intent }) => intent.owner?.version);
  const needed = new Set([number, assigned.goodVersion, ...inUse]);
  let bytes = 0;
  const versions = [version, ...assigned.versions].filter((each, index) => {
    bytes += toBinary(GroupVersionSchema, each).length;
    return needed.has(each.number) || (index < MAXIMUM_VERSIONS && bytes <= MAXIMUM_HISTORY_BYTES);
  });
  // An undo or a restart keeps the values that run, which may be older than those that have failed.
  const kept = version.restores === 0 ? [] : Object.keys(goodOf(group)?.secretVersions ?? {});
  const fresh = Object.entries(secretVersions).filter(([name]) => !kept.includes(name));
  const tried = { ...assigned.triedSecretVersions, ...Object.fromEntries(fresh) };
  const names = Object.keys({ ...goodOf(group)?.secretVersions, ...secretVersions });
  const triedSecretVersions = Object.fromEntries(Object.entries(tried).filter(([name]) => names.includes(name)));
  return { ...assigned, versions, triedSecretVersions };
}

/**
 * Starts a release if a secret has a value that none has tried. It keeps the settings that run. If only a failed version
 * has the secret, that version is tried again, because the value may have been the cause.
 * @param change gives the time. The caller and the trace are those of the request that has changed the secret
 * @param isHeldBack returns whether this change of a secret belongs to an apply, which releases it in its own order
 */
export function followSecrets(
  group: ObjectOf<Group>,
  view: KindView,
  change: Change,
  isHeldBack: (cause: Change | undefined) => boolean,
): GroupAssigned | undefined {
  const { triedSecretVersions } = assignedOf(group);
  const [newest] = neededVersionsOf(group);
  for (const base of [targetOf(group), newest?.release?.state === ReleaseState.FAILED ? newest : undefined]) {
    const names = Object.keys(base?.secretVersions ?? {});
    const secrets = names.flatMap((name) => view.object(secretKind, group.metadata.project, name) ?? []);
    const changed = secrets.find((secret) => versionOfSecret(secret) !== triedSecretVersions[secret.metadata.name]);
    if (base === undefined || changed === undefined) continue;
    if (secrets.some(({ metadata }) => isHeldBack(metadata.updated))) return undefined;
    const secretVersions = Object.fromEntries(secrets.map((secret) => [secret.metadata.name, versionOfSecret(secret)]));
    return addVersion(group, view, {
      settings: { ...base, secretVersions },
      created: { ...(changed.metadata.updated ?? change), time: change.time },
      cause: "secret",
      // The job of the good settings has run. By now, it may belong to settings that have failed.
      before: base === goodOf(group) || base.before === "" ? "" : group.spec.before,
    });
  }
  return undefined;
}
