/**
 * Decides the names of restored volumes. Pure. Each gets the name in the backup, or the one that the user has given.
 *
 *   the name is free                          the volume takes it
 *   an empty volume that no VM uses has it    that volume is replaced
 *   a volume with data has it                 that volume is replaced if the user allows it. Otherwise, a VM under
 *                                             another name gets `pgdata-2`, and every other restore is refused
 */
import { create } from "@bufbuild/protobuf";
import type { BackupSettings } from "#gen/api/blixard/node/v1/backup_pb.ts";
import {
  type BackupRestore,
  type ReplacedVolume,
  ReplacedVolumeSchema,
  type RestoreBackupRequest,
} from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { findJobWithVolume } from "#disks/volumes/busy-volumes.ts";
import { isOfVolume, newest } from "#kinds/declared/backup/backup-records.ts";
import { userOf, volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import { describe, invalid } from "#model/names.ts";
import { parseDiskName } from "#model/vm/vm-disk.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { hasData } from "./detached-volumes.ts";
import { mainImageNumberOf, planImage, requireVmSettings, type RestoreJob } from "./plan-restore.ts";
import { describeSecrets } from "./plan-secrets.ts";

export type NameChoices = Pick<RestoreBackupRequest, "volumeNames" | "replaceVolumes" | "preview">;

const KEEP_BOTH = "To keep both, choose another name with --rename-volume OLD=NEW";

/** @throws BlixardError INVALID_ARGUMENT, OBJECT_IN_USE, OBJECT_NAME_TAKEN, DELETION_PROTECTED */
export function planNames(
  view: StoreView,
  job: RestoreJob,
  settings: BackupSettings,
  choices: NameChoices,
): Pick<BackupRestore, "volumes" | "replaced"> {
  const { project, restore } = job;
  const given = parseGivenNames(settings, choices);
  const restored = restore.name === "" ? [...given.keys()] : settings.volumes.map(({ name }) => name);
  const wanted = new Map(restored.map((name) => [name, given.get(name) ?? name]));
  if (new Set(wanted.values()).size < wanted.size)
    throw invalid("volumeNames", "two volumes would have the same name", "Give each its own name.");
  const taken = new Set([...wanted.values(), ...(settings.spec?.disks.map(({ name }) => name) ?? [])]);
  const isCopy = restore.name !== job.vm && !choices.replaceVolumes;

  function takeFreeName(name: string, firstSuffix: string): string {
    const stem = name.slice(0, 15).replace(/-+$/, "");
    const isTaken = (each: string) =>
      taken.has(each) || view.object(volumeKind, project, each) || findJobWithVolume(view, project, each);
    let chosen = `${stem}-${firstSuffix}`;
    for (let number = 2; isTaken(chosen); number++) chosen = `${stem}-${number}`;
    taken.add(chosen);
    return chosen;
  }

  const volumes: Record<string, string> = {};
  const replaced: ReplacedVolume[] = [];
  for (const [original, name] of wanted) {
    const existing = view.object(volumeKind, project, name);
    const whyKept = (volume: VolumeObject): BlixardError | undefined =>
      choices.preview
        ? whyDataStays(volume, choices.replaceVolumes)
        : whyNotReplaced(view, volume, choices.replaceVolumes);
    const refusal = whyBusy(view, project, name) ?? (existing && whyKept(existing));
    if (refusal !== undefined && (!isCopy || given.has(original))) throw refusal;
    volumes[original] = refusal === undefined ? name : takeFreeName(name, "2");
    if (refusal !== undefined || existing === undefined) continue;
    const newName = takeFreeName(name, "old");
    replaced.push(
      create(ReplacedVolumeSchema, { id: existing.metadata.id, name, newName, hasData: hasData(existing) }),
    );
  }
  return { volumes, replaced };
}

function parseGivenNames({ volumes }: BackupSettings, { volumeNames }: NameChoices): ReadonlyMap<string, string> {
  const names = volumes.map(({ name }) => name);
  const unknown = Object.keys(volumeNames).find((name) => !names.includes(name));
  if (unknown !== undefined)
    throw invalid("volume", `the backup has no volume ${describe(unknown)}`, `It has ${names.join(", ") || "none"}.`);
  return new Map(Object.entries(volumeNames).map(([original, name]) => [original, parseDiskName(name, "volumeNames")]));
}

function whyBusy(view: StoreView, project: string, name: string): BlixardError | undefined {
  const job = findJobWithVolume(view, project, name);
  if (job === undefined) return undefined;
  return new BlixardError("OBJECT_IN_USE", `a ${job.kind} job uses volume ${name}`, {
    hint: `Wait for it: \`blixard backup job wait ${job.id}\`.`,
  });
}

export function whyNotReplaced(view: StoreView, volume: VolumeObject, mayHaveData: boolean): BlixardError | undefined {
  const { name } = volume.metadata;
  const user = userOf(view, volume);
  if (user === undefined) return whyDataStays(volume, mayHaveData);
  return new BlixardError("OBJECT_IN_USE", `VM ${user.vm.intent.name} uses volume ${name}`, {
    hint: `To replace it, run \`blixard volume detach ${name} --wait\` first. ${KEEP_BOTH}.`,
  });
}

function whyDataStays(volume: VolumeObject, mayHaveData: boolean): BlixardError | undefined {
  const { name } = volume.metadata;
  if (!hasData(volume)) return undefined;
  if (!mayHaveData) {
    return new BlixardError("OBJECT_NAME_TAKEN", `volume ${name} exists, and has data`, {
      hint: `With --replace-volumes, it goes to the trash when the restore is complete. ${KEEP_BOTH}.`,
    });
  }
  if (!volume.spec.protect) return undefined;
  return new BlixardError("DELETION_PROTECTED", `volume ${name} is protected, so it cannot be replaced`, {
    hint: `To allow it, run \`blixard volume update ${name} --unprotect\`. ${KEEP_BOTH}.`,
  });
}

/** A test never takes a name that users may want. */
export function namesOfTest(jobId: string, { volumes }: BackupSettings): Record<string, string> {
  return Object.fromEntries(volumes.map(({ name }, index) => [name, `test-${jobId.slice(0, 8)}-${index}`]));
}

export function describeChanges(view: StoreView, job: RestoreJob, settings: BackupSettings): string[] {
  const { name: vmName, volumes, replaced } = job.restore;
  const changes = Object.entries(volumes)
    .filter(([original, name]) => original !== name)
    .map(([original, name]) => `volume ${original} is restored as ${name}`);
  for (const old of replaced)
    changes.push(
      old.hasData ? `the earlier volume ${old.name} becomes ${old.newName}` : `the empty volume ${old.name} is filled`,
    );
  changes.push(...describeSecrets(job.restore, settings));
  if (vmName === "") return changes;
  changes.push(...describeNewerVolumes(view, job));
  const ofVm = requireVmSettings(settings);
  const image = planImage(view, job, ofVm, mainImageNumberOf(ofVm)).name;
  return image === settings.spec?.image
    ? changes
    : [...changes, `image ${settings.spec?.image} is named ${image} here`];
}

/** What a VM has written between its last backup and its deletion is only in the backups of its volumes. */
function describeNewerVolumes({ backups }: StoreView, { targetId, backupId, restore }: RestoreJob): readonly string[] {
  const listed = [...(backups.inTargets.get(targetId)?.values() ?? [])];
  return Object.entries(restore.volumes).flatMap(([original, name]) => {
    const last = newest(listed.filter(({ disks }) => disks.some((disk) => disk.name === original)));
    if (last === undefined || last.id === backupId || !isOfVolume(last)) return [];
    const command = original === name ? `volume fill ${name}` : `backup restore ${last.id} --as NAME`;
    return `volume ${original} has a newer backup of its own, which \`blixard ${command}\` brings back`;
  });
}
