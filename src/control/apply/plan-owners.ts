/** Plans what groups and jobs have beyond other objects: the settings of their VMs, and what these need. Changes nothing. */
import { isMessage, type Message } from "@bufbuild/protobuf";
import {
  type Group,
  GroupSchema,
  type GroupSpec,
  GroupSpecSchema,
  type GroupVersion,
  ReleaseState,
} from "#gen/api/blixard/v1/group_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { hasSameContent } from "#base/same-content.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { hasDeclaredCount, scalesItself } from "#kinds/declared/group/group-spec.ts";
import { assignedOf, goodOf, needsRelease, targetOf } from "#kinds/declared/group/versions.ts";
import { type KindView, nameOf, type ObjectName, type ObjectOf } from "#kinds/kind.ts";
import { serviceKind, serviceOf } from "#kinds/declared/network/service.ts";
import { servicesOfPinned } from "#kinds/declared/network/vm-services.ts";
import { claimOfVolume } from "#kinds/declared/vm-links.ts";
import { changedVmFields, findPinnedImage, readGivenVm, templateOf, vmOf } from "#kinds/vm-settings.ts";
import { userOf, volumeKind } from "#kinds/declared/volume.ts";
import { fitToImage } from "#model/image/vm-from-image.ts";
import type { NetworkService } from "#model/network/network.ts";
import { namedVolumes } from "#model/vm/vm-disk.ts";
import { requestFieldName } from "#model/vm/vm-fields.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import { describeFileChanges } from "#model/vm/file-listing.ts";
import { parseVmSpecValues, secretFields } from "#model/vm/vm-spec.ts";
import type { Vm } from "#model/vm/vm.ts";
import { vmSpecInputFromMessage, vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { findUsedImage } from "./plan-images.ts";
import { type Amounts, growthBetween } from "./pools.ts";
import type { Planning, DeclaredObject, Transition } from "./steps.ts";
import { hideCommands } from "../secret/shown-texts.ts";
import { changedVariables } from "./variables.ts";
import { JobSchema } from "#gen/api/blixard/v1/job_pb.ts";
import { runsAtCreation } from "#kinds/declared/job/job-texts.ts";
import { differingFields } from "#model/vm/vm-update.ts";

export function ownsVms({ kind }: Pick<ObjectName, "kind">): boolean {
  return kindNamed(kind)?.vm !== undefined;
}

/** Returns undefined for a single VM, and after its owner was deleted. */
export function ownerOf(view: KindView, { intent: { owner } }: Vm): ObjectName | undefined {
  const kind = owner && kindNamed(owner.kind);
  const object = kind && view.objectById(kind, owner.id);
  return object && nameOf(kind, object);
}

/** The leader is about to delete a VM whose owner is gone. */
export function isOnItsWayOut(view: KindView, vm: Vm): boolean {
  return isBeingDeleted(vm.intent) || (vm.intent.owner !== undefined && ownerOf(view, vm) === undefined);
}

/** Keeps the image and the volumes of the object's VMs from being pruned. @throws BlixardError if one is missing */
export function useImageAndVolumes(planning: Planning, target: DeclaredObject, spec: Message): void {
  const template = templateOf(spec);
  findUsedImage(planning, target, template || (vmOf(spec)?.image ?? ""), template ? "template" : "spec.vm.image");
  for (const { image } of vmOf(spec)?.programs ?? [])
    if (image !== "") findUsedImage(planning, target, image, "spec.vm.programs");
  for (const name of volumeNamesOf(vmOf(spec)))
    planning.use(target, { kind: volumeKind.name, project: target.project, name, field: "spec.vm.volumes" });
}

function volumeNamesOf(vm: { readonly volumes: readonly string[] } | undefined): readonly string[] {
  return namedVolumes(vm?.volumes ?? []).map(({ name }) => name);
}

export function startsGuests(before: ObjectOf | undefined, after: ObjectOf): boolean {
  if (isMessage(after, JobSchema)) return before === undefined && runsAtCreation(after.spec);
  return isMessage(after, GroupSchema) && (before === undefined || newVersionOf(before, after) !== undefined);
}

/** A group keeps a count that was set by hand if the file has none, so that is no change. */
export function withKeptCount(spec: Message, before: ObjectOf | undefined): Message {
  if (!isMessage(spec, GroupSpecSchema) || !isMessage(before, GroupSchema) || spec.count !== undefined) return spec;
  if (hasDeclaredCount(before) || scalesItself(before.spec) || scalesItself(spec)) return spec;
  const kept: GroupSpec = { ...spec, count: before.spec.count };
  return kept;
}

/** After a failed release or an undo, a group runs other settings than its spec has. A release replaces those. */
function asItRuns(before: ObjectOf, after: ObjectOf): ObjectOf {
  const next = newVersionOf(before, after);
  const good = isMessage(before, GroupSchema) ? goodOf(before) : undefined;
  if (next === undefined || good === undefined) return before;
  const [running, wanted] = [readGivenVm(good.vm), readGivenVm(next.vm)];
  const failed = newestVersionOf(before);
  const unreleased = differingFields(running, readGivenVm(failed === good ? next.vm : failed?.vm));
  const inSpec = failed === good ? changedVmFields(before.spec, after.spec) : [];
  const fields = unreleased.filter((name) => name !== "labels" && name !== "programs" && !inSpec.includes(name));
  const given = readGivenVm(vmOf(after.spec));
  const differing = differingFields(running, wanted);
  const values = fields.map((name) => [name, differing.includes(name) ? running[name] : given[name]] as const);
  const vm = vmSpecToMessage({ ...readGivenVm(vmOf(before.spec)), ...Object.fromEntries(values) });
  return { ...before, spec: Object.assign({ ...before.spec }, { vm }) };
}

/** Compares the settings of the VMs with those that run. */
export function differenceOfVms(stored: ObjectOf, after: ObjectOf) {
  const before = asItRuns(stored, after);
  const changed = changedVmFields(before.spec, after.spec);
  const variablesOf = ({ spec, metadata }: ObjectOf) => ({
    environment: vmOf(spec)?.environment ?? [],
    sources: metadata.valueSources,
  });
  const filesOf = ({ spec }: ObjectOf) => readGivenVm(vmOf(spec)).files ?? [];
  const isGroup = isMessage(after, GroupSchema);
  // The file may return to the settings that the members still have.
  const costOfStart = isGroup ? (newVersionOf(before, after) === undefined ? "at-once" : "release") : "next-run";
  return {
    costOfStart,
    fields: changed.map((name) => ({
      name: requestFieldName(name),
      cost: isGroup && !needsRelease(name) ? "at-once" : costOfStart,
      secret: secretFields.includes(name),
      variables: name === "environment" ? changedVariables(variablesOf(before), variablesOf(after)) : [],
      fileChanges: name === "files" ? [...describeFileChanges(filesOf(before), filesOf(after))] : [],
    })),
    shownOf(object: ObjectOf) {
      const { spec, metadata } = object === stored ? before : object;
      const given = hideCommands(readGivenVm(vmOf(spec)), metadata.valueSources);
      const shown = changed.filter((name) => !secretFields.includes(name));
      return vmSpecToMessage(Object.fromEntries(shown.map((name) => [name, given[name]])));
    },
  };
}

/** Returns the `DeclaredVersion`s. The newest version may be a failed one that the file no longer has. */
export function declaredVersions({ planned, targets }: Planning) {
  return [...targets.values()].flatMap(({ kind, project, name }) => {
    const group = kind === groupKind.name ? planned.object(groupKind, project, name) : undefined;
    return group ? { project, group: name, number: targetOf(group)?.number ?? 0 } : [];
  });
}

function newestVersionOf(object: ObjectOf) {
  return isMessage(object, GroupSchema) ? assignedOf(object).versions[0] : undefined;
}

function newVersionOf(before: ObjectOf, after: ObjectOf) {
  const version = newestVersionOf(after);
  return version?.number === newestVersionOf(before)?.number ? undefined : version;
}

/** A release can start although no key has changed, so these sentences also say what has happened to the last one. */
export function releaseNotesOf(planning: Planning, before: ObjectOf, after: ObjectOf): string[] {
  const [last, next] = [newestVersionOf(before), newVersionOf(before, after)];
  if (last?.release === undefined || next === undefined) return [];
  const secrets = Object.entries(next.secretVersions).filter(
    ([name, number]) => (last.secretVersions[name] ?? number) !== number,
  );
  const programs = (next.vm?.programs ?? []).filter(({ name, image, imageDigest }) =>
    last.vm?.programs.some((old) => old.name === name && old.image === image && old.imageDigest !== imageDigest),
  );
  return [
    ...[...new Set([findSetback(before, after, next) ?? last, last])].flatMap(notesOfEnd),
    ...secrets.map(([name]) => `secret ${name} has a new value`),
    ...programs.map(({ name, image }) => `image ${image} of program ${name} has a new version`),
    `this starts a release of version ${next.number}`,
    ...notesOfServices(planning, before),
  ];
}

/**
 * Returns the version after which the members have other settings than the group, if the file still has those. A new
 * secret or a restart adds versions, but leaves that difference.
 */
function findSetback(before: ObjectOf, after: ObjectOf, next: GroupVersion): GroupVersion | undefined {
  const explained = new Set<string>(["secrets", ...changedVmFields(before.spec, after.spec)]);
  if (!isMessage(before, GroupSchema) || next.changes.every((name) => explained.has(name))) return undefined;
  return assignedOf(before).versions.find(({ cause }) => cause !== "secret" && cause !== "restart");
}

function notesOfEnd({ number, release, cause, created, restores }: GroupVersion): string[] {
  const { state, message } = release ?? {};
  return [
    ...(state === ReleaseState.FAILED ? [`the release of version ${number} has failed: ${message}`] : []),
    ...(state === ReleaseState.CANCELLED ? [`the release of version ${number} was cancelled: ${message}`] : []),
    ...(cause === "undo" ? [`${created?.caller} has returned it to version ${restores}`] : []),
  ];
}

/** A service has the same network, ports and check for all versions. */
function notesOfServices({ view, planned }: Planning, group: ObjectOf): string[] {
  const { project } = group.metadata;
  const good = isMessage(group, GroupSchema) ? goodOf(group) : undefined;
  if (good === undefined) return [];
  return servicesOfPinned(view, project, good).flatMap((service) => {
    const next = planned.object(serviceKind, project, service.name);
    if (next === undefined || hasSameContent(demandsOf(service), demandsOf(serviceOf(next)))) return [];
    return `service ${service.name} changes at once: it is down during the release unless version ${good.number} fits its new network, ports and check`;
  });
}

function demandsOf({ networkId, ports, check }: NetworkService) {
  return { networkId, check, targets: ports.map(({ targetPort }) => targetPort) };
}

/**
 * Adds what the members of a group need in the end, so that quotas are checked, and others make way. The extra member of
 * a release is left out: without room for it, the release says so, and the old version keeps serving.
 */
export function withMembers(planning: Planning, transition: Transition, group: ObjectOf<Group>): Transition {
  const { view, pools } = planning;
  const { id, project, name } = group.metadata;
  const members = view.vmsOwnedBy(id).map(({ intent }) => intent);
  const present = members.filter((member) => !isBeingDeleted(member)).flatMap((member) => pools.ofStoredVm(member));
  // A group that already waits for room must not keep the rest of the file from being applied.
  const growth = [...growthBetween(present, wantedByMembers(planning, group))].filter(
    ([, amount]) => amount < 0 || transition.step !== undefined,
  );
  const attached = members.flatMap(({ spec }) => volumeNamesOf(spec));
  const missing = volumeNamesOf(group.spec.vm).filter((volume) => !attached.includes(volume));
  return {
    ...transition,
    wanted: missing.map((volume) => claimOfVolume(project, volume)),
    growth: growthBetween([], [...transition.growth, ...growth]),
    giveWay: (need) => ("resource" in need ? { wait: `the end of the old members of group ${name}` } : undefined),
  };
}

/** That VM is usually the same one under its earlier name, and nobody should detach a volume by hand for that. */
export function refuseVolumesOfUndeclared(
  planning: Planning,
  { project }: ObjectName,
  { volumes }: { readonly volumes: readonly string[] },
): void {
  const { view, header, appliedFrom, isInApply } = planning;
  if (header.prune || appliedFrom === "") return;
  for (const { name } of namedVolumes(volumes)) {
    const volume = view.object(volumeKind, project, name);
    const holder = volume && userOf(view, volume)?.vm.intent;
    if (holder?.appliedFrom !== appliedFrom || isInApply({ ...holder, kind: "vm" })) continue;
    throw new BlixardError(
      "OBJECT_IN_USE",
      `VM ${holder.name}, which is no longer declared, still has volume ${name}`,
      {
        field: "spec.volumes",
        hint: "Add --prune to delete that VM. The volume keeps its data.",
      },
    );
  }
}

/** A run cannot begin while a VM has its volume. So if the apply deletes that VM, it must not wait for the run first. */
export function withVolumesOfRuns(planning: Planning, transition: Transition, job: ObjectOf): Transition {
  const { project } = job.metadata;
  const vm = vmOf(job.spec);
  if (vm !== undefined && transition.step !== undefined) refuseVolumesOfUndeclared(planning, transition, vm);
  const held = planning.leavingVms
    .filter(({ intent }) => intent.project === project && intent.owner?.kind !== transition.kind)
    .flatMap(({ intent }) => volumeNamesOf(intent.spec));
  const needed = volumeNamesOf(vm).filter((name) => held.includes(name));
  return { ...transition, borrowed: needed.map((name) => claimOfVolume(project, name)) };
}

function wantedByMembers({ view, pools }: Planning, group: ObjectOf<Group>): Amounts {
  const { project } = group.metadata;
  const version = targetOf(group);
  const image = version && findPinnedImage(view, project, version);
  // A missing template decides the size of its VMs. The next call has it.
  if (version === undefined || (image === undefined && version.template !== "")) return [];
  const settings = fitToImage(parseVmSpecValues(vmSpecInputFromMessage(version.vm)), image);
  return pools.ofVm({ ...settings, project }).map(([pool, amount]) => [pool, amount * assignedOf(group).count]);
}
