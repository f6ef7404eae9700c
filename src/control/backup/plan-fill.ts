/** Decides what a fill restores, and which VMs and groups must stop meanwhile. */
import { create } from "@bufbuild/protobuf";
import {
  type BackupFill,
  BackupFillSchema,
  type BackupJob,
  type FillUser,
  FillUserSchema,
  type FillVolumesRequest,
  RestoreBackupRequestSchema,
  type VolumeBackup,
} from "#gen/api/blixard/v1/backup_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { projectOfTarget } from "#kinds/declared/backup/backup-records.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf, targetOf } from "#kinds/declared/group/versions.ts";
import { allRights, hasRight } from "#model/access/principal.ts";
import { invalid } from "#model/names.ts";
import { projectOption } from "#model/project.ts";
import { parseDiskName, splitVolume } from "#model/vm/vm-disk.ts";
import { isBeingDeleted, wantedSettings } from "#model/vm/vm-intent.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Request } from "../request.ts";
import { type BackupEnvironment, newJob } from "./backup-environment.ts";
import type { BackupFinder } from "./backup-finder.ts";
import { planRequestedRestore } from "./plan-requested-restore.ts";
import { readSettings } from "./plan-restore.ts";
import { type Consent, requireConsent } from "./plan-secrets.ts";

/** The job's record has them all, and is written at each step. */
export const fillLimits = { volumes: 256, users: 500 } as const;
/** Each reads the settings of its backup from the target. */
const CONCURRENT_PREVIEWS = 16;

export interface FillPlanning extends Pick<BackupEnvironment, "cache">, Pick<BackupJob, "project" | "sourceProject"> {
  readonly finder: BackupFinder;
  readonly keptSecrets: readonly string[];
  readonly signal: AbortSignal;
}

/** Returns the fields of its job. @throws BlixardError as a restore of each volume; OBJECT_IN_USE, REQUEST_TOO_LARGE */
export async function planFill(
  planning: FillPlanning,
  id: string,
  {
    volumes: wanted,
    principal,
    ...consent
  }: Pick<FillVolumesRequest, "volumes"> & Pick<Request, "principal"> & Consent,
): Promise<Pick<BackupJob, "vm" | "target" | "targetId" | "sourceProject"> & { readonly fill: BackupFill }> {
  const { cache, project, sourceProject } = planning;
  const names = wanted.map(({ volume }) => parseDiskName(volume, "volumes"));
  if (names.length === 0 || names.length > fillLimits.volumes || new Set(names).size < names.length)
    throw invalid("volumes", "they cannot be filled together", `Name 1 to ${fillLimits.volumes} volumes, each once.`);
  refuseSecondFill(cache.snapshot(), project);
  const restores: BackupJob[] = [];
  await forEachConcurrently(wanted.entries(), CONCURRENT_PREVIEWS, async ([index, each]) => {
    restores[index] = await planRestoreOfFill(planning, id, each, { preview: true });
  });
  requireConsent(planning, restores, consent);
  const replacedSecrets = [...new Set(restores.flatMap(({ restore }) => restore?.replacedSecrets ?? []))];
  const fill = create(BackupFillSchema, {
    volumes: restores.map(({ backupId, target }, index) => ({ name: names[index] ?? "", backupId, target })),
    users: findUsers(cache.snapshot(), project, names, replacedSecrets),
    keptSecrets: [...planning.keptSecrets],
    replacedSecrets,
    rights: allRights.filter((right) => principal === undefined || hasRight(principal, right)),
  });
  const { target = "", targetId = "" } = restores[0] ?? {};
  return { vm: names[0] ?? "", target, targetId, sourceProject, fill };
}

/** Each volume gets an ordinary restore, so one that fails keeps its data. @throws BlixardError as `planRequestedRestore` */
export async function planRestoreOfFill(
  { cache, finder, project, sourceProject, keptSecrets, signal }: FillPlanning,
  id: string,
  { volume, backup: reference }: Pick<VolumeBackup, "volume" | "backup">,
  { preview }: { readonly preview: boolean },
): Promise<BackupJob> {
  const source = { project: projectOfTarget({ project, sourceProject }), backup: reference, signal };
  const found = await (reference?.name ? finder.find(source) : finder.findWithVolume(source, volume));
  const { id: backupId, vm, vmId, target, targetId } = found;
  const job = newJob({ id, project, sourceProject, kind: "restore", backupId, vm, vmId, target, targetId });
  const settings = readSettings(await finder.read({ ...job, project: source.project }, backupId, signal));
  const choices = { volume, preview, keptSecrets: [...keptSecrets], replaceVolumes: true, replaceSecrets: true };
  const request = create(RestoreBackupRequestSchema, choices);
  return { ...job, restore: planRequestedRestore(cache.snapshot(), job, settings, request) };
}

/** It would take what the first one has stopped for the state to return to. */
function refuseSecondFill(view: StoreView, project: string): void {
  const other = view.backups.activeJobs.values().find((job) => job.project === project && job.fill !== undefined);
  if (other === undefined) return;
  throw new BlixardError("OBJECT_IN_USE", `another job fills volumes in project ${project}`, {
    hint: `Wait for it: \`blixard backup job wait ${other.id}${projectOption(project)}\`.`,
  });
}

/**
 * Those with volumes come first. A client of the database stops too: it would otherwise keep a password that no longer
 * works, or try the new one before the database is back.
 */
function findUsers(view: StoreView, project: string, volumes: readonly string[], secrets: readonly string[]) {
  const mountsOf = (all: readonly string[] = []): string[] =>
    all.filter((text) => volumes.includes(splitVolume(text).name));
  const usesSecret = (versions: object = {}): boolean => secrets.some((name) => Object.hasOwn(versions, name));
  const users: FillUser[] = [];
  for (const { intent } of view.vmsByName(project).filter((vm) => !isBeingDeleted(vm.intent))) {
    const { id, name, owner } = intent;
    const mounts = mountsOf(intent.spec.volumes);
    if (owner?.kind === "job" && mounts.length > 0) throw jobUsesVolume(owner.name, mounts);
    const wasStopped = intent.desiredState === "stopped";
    const programs = wantedSettings(intent)
      .spec.programs.filter((program) => mountsOf(program.volumes).length > 0)
      .map((program) => ({ name: program.name, mounts: [...program.volumes] }));
    if (owner === undefined && (mounts.length > 0 || (!wasStopped && usesSecret(intent.secretVersions))))
      users.push(create(FillUserSchema, { kind: "vm", id, name, mounts, programs, wasStopped }));
  }
  for (const group of view.objects(groupKind, { project })) {
    const { count: memberCount, versions } = assignedOf(group);
    const { vm, secretVersions } = targetOf(group) ?? versions[0] ?? {};
    const mounts = mountsOf(vm?.volumes);
    if (memberCount === 0 || (mounts.length === 0 && !usesSecret(secretVersions))) continue;
    const { id, name } = group.metadata;
    const { count, min, max, cpuTarget, requestTarget } = group.spec;
    const size = { memberCount, min, max, cpuTarget, requestTarget, ...(count !== undefined && { count }) };
    users.push(create(FillUserSchema, { kind: groupKind.name, id, name, mounts, ...size }));
  }
  if (users.length <= fillLimits.users) return users.toSorted((a, b) => b.mounts.length - a.mounts.length);
  throw new BlixardError("REQUEST_TOO_LARGE", `more than ${fillLimits.users} VMs and groups would have to stop`, {
    hint: "Stop some of them yourself, or keep their secrets with --keep-secret.",
  });
}

function jobUsesVolume(job: string, [mount = ""]: readonly string[]): BlixardError {
  return new BlixardError("OBJECT_IN_USE", `job ${job} runs with volume ${splitVolume(mount).name}`, {
    hint: `Wait for it: \`blixard job wait ${job}\`. Nothing was changed.`,
  });
}
