/** Finds what a user's request names: a target, a VM to back up, or a backup. Pure. */
import { create } from "@bufbuild/protobuf";
import { type Backup, type BackupReference, BackupSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { isOfVolume, newest, originText } from "#kinds/declared/backup/backup-records.ts";
import type { KindView } from "#kinds/kind.ts";
import { findObject } from "#kinds/plan-object.ts";
import { userOf, volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import { BACKUP_ID } from "#model/backup/archive.ts";
import { describe, invalid } from "#model/names.ts";
import { projectOption } from "#model/project.ts";
import type { Vm } from "#model/vm/vm.ts";
import { findVm } from "#store/cache/find.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { minuteText, timeFromMessage } from "#wire/common-codec.ts";
import type { Target } from "./backup-catalog.ts";
import { idTimeOf } from "./backup-environment.ts";
import { findVolume } from "./detached-volumes.ts";

type Reference = Omit<BackupReference, "$typeName">;

const CREATE_A_TARGET = "Create one: `blixard backup target create NAME URL --key-file FILE`.";
const MAXIMUM_CHOICES = 5;

/** @param name empty: all of the project. @throws BlixardError OBJECT_NOT_FOUND, INVALID_ARGUMENT */
export function findTargets(view: KindView, project: string, name: string): readonly Target[] {
  if (name !== "") return [findObject(view, backupTargetKind, { project, name })];
  return view.objects(backupTargetKind, { project }).toArray();
}

/** @param name may be empty if the project has only one. @throws BlixardError OBJECT_NOT_FOUND, INVALID_ARGUMENT */
export function findTarget(view: KindView, project: string, name: string): Target {
  const [target, ...others] = findTargets(view, project, name);
  if (target === undefined) throw invalid("target", "there is no backup target", CREATE_A_TARGET);
  if (others.length === 0) return target;
  const names = [target, ...others].map(({ metadata }) => metadata.name).join(", ");
  throw invalid("target", `there are several backup targets: ${names}`, "Choose one with --target.");
}

/** A VM comes before a volume with the same name. */
export function findNamedVolume(view: StoreView, name: string, project: string): VolumeObject | undefined {
  if (view.findVm(name, project) !== undefined) return undefined;
  return view.object(volumeKind, project, name) ?? findVolume(view, project, name);
}

/** Users also name volumes for an export. @throws BlixardError VM_NOT_FOUND, INVALID_ARGUMENT */
export function findVmWithDisks(view: StoreView, name: string, project: string): Vm {
  const volume = findNamedVolume(view, name, project);
  if (volume === undefined) return findVm(view, name, project);
  const user = userOf(view, volume);
  if (user !== undefined)
    throw invalid(
      "vm",
      `${name} is an attached volume, which is exported with its VM`,
      `Name its VM, ${user.vm.intent.name}.`,
    );
  throw invalid(
    "vm",
    `${name} is a volume, and a volume is exported with a VM`,
    `Attach it to any VM without a path, so that nothing is written to it, and name that VM: \`blixard volume attach ${name} VM --wait${projectOption(project)}\`.`,
  );
}

/** Lists the backups that are damaged or of a newer release. Only their IDs and their targets are known. */
export function listUnreadable(view: KindView, project: string, target: string): readonly Backup[] {
  return findTargets(view, project, target).flatMap(({ metadata }) =>
    (view.backups.listings.get(metadata.id)?.unreadable ?? [])
      .map((text) => text.split(" ", 1).join())
      .filter((id) => BACKUP_ID.test(id))
      .map((id) => create(BackupSchema, { id, project, target: metadata.name, targetId: metadata.id })),
  );
}

/** An unreadable backup that may be the one that the user means, although `found` is the best of the others. */
export function findUnreadableRival(view: KindView, reference: Reference, found: Backup): Backup | undefined {
  if (found.id === reference.name) return undefined;
  const isOfAnotherVm = (id: string): boolean =>
    view.backups.jobs
      .values()
      .some((job) => job.project === found.project && job.backupId === id && job.vm !== found.vm);
  const lastId = reference.time && `${idTimeOf(timeFromMessage(reference.time))}-z`;
  return listUnreadable(view, found.project, reference.target).find(
    ({ id }) => id > found.id && (lastId === undefined || id <= lastId) && !isOfAnotherVm(id),
  );
}

/**
 * @param problems of the targets, which may explain why there is none
 * @throws BlixardError BACKUP_NOT_FOUND, OBJECT_NOT_FOUND, INVALID_ARGUMENT
 */
export function findBackup(view: KindView, project: string, reference: Reference, problems: readonly string[]): Backup {
  const { name, time } = reference;
  const all = listBackups(view, project, reference.target);
  const byId = all.find(({ id }) => id === name);
  if (byId !== undefined && time !== undefined)
    throw invalid("backup.time", "the ID already names one backup", "Give the name of the VM, or leave the time out.");
  const named = all.filter(({ vm }) => vm === name);
  // A VM comes before a volume with the same name.
  const ofVm = named.every(isOfVolume) ? named : named.filter((backup) => !isOfVolume(backup));
  const found = byId ?? chooseNewest(ofVm, time);
  if (found !== undefined) return found;
  throw backupNotFound(view, project, { ...reference, time: ofVm.length > 0 ? time : undefined }, problems);
}

/** A VM comes before a volume with the same name. */
export function isOnlyVolumeName(backups: readonly Backup[], name: string): boolean {
  const isOfVm = backups.some((backup) => backup.vm === name && !isOfVolume(backup));
  return !isOfVm && backups.some(({ disks }) => disks.some((disk) => disk.name === name));
}

/** @param target empty: all of the project */
export function listBackups(view: KindView, project: string, target: string): readonly Backup[] {
  const targets = findTargets(view, project, target);
  return targets.flatMap(({ metadata }) => [...(view.backups.inTargets.get(metadata.id)?.values() ?? [])]);
}

export function backupNotFound(
  view: KindView,
  project: string,
  { name, target, time }: Reference,
  problems: readonly string[],
): BlixardError {
  const before = time === undefined ? "" : ` from ${minuteText(time)} or earlier`;
  return new BlixardError("BACKUP_NOT_FOUND", `there is no backup of ${describe(name)}${before}`, {
    field: "backup",
    cause: problems[0],
    hint:
      findTargets(view, project, target).length === 0
        ? CREATE_A_TARGET
        : `\`blixard backup list${projectOption(project)}\` shows those that exist.`,
  });
}

/** Another cluster's VM with the same name may have other data, or be the same VM after a restore. Only the user knows. */
export function chooseNewest(all: readonly Backup[], time: Reference["time"]): Backup | undefined {
  const backups = all.filter((backup) => time === undefined || timeFromMessage(backup.time) <= timeFromMessage(time));
  const found = newest(backups);
  const origins = Map.groupBy(backups, originText);
  if (found?.foreign !== true || origins.size === 1) return found;
  const choices = [...origins.entries().take(MAXIMUM_CHOICES)].map(
    ([origin, own]) => `${newest(own)?.id} from ${origin || "this project"}`,
  );
  throw invalid(
    "backup",
    `several clusters or projects have backed up a VM named ${found.vm}`,
    `Give the ID of a backup. The newest ones are ${choices.join(", and ")}.`,
  );
}
