/** Decides what a user's restore creates and replaces, from its options and the settings in the backup. Pure. */
import { create } from "@bufbuild/protobuf";
import type { BackupSettings } from "#gen/api/blixard/node/v1/backup_pb.ts";
import {
  type BackupJob,
  type BackupRestore,
  BackupRestoreSchema,
  type RestoreBackupRequest,
} from "#gen/api/blixard/v1/backup_pb.ts";
import { allRights, hasRight } from "#model/access/principal.ts";
import { describe, invalid, parseVmName } from "#model/names.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Request } from "../request.ts";
import { describeChanges, type NameChoices, planNames } from "./plan-names.ts";
import { checkRestore, requireVmSettings, type Settings } from "./plan-restore.ts";
import { type Consent, planSecrets, type SecretChoices } from "./plan-secrets.ts";
import { describeGrants } from "./restore-grants.ts";

export type RestoreOptions = Pick<
  RestoreBackupRequest,
  "name" | "stopped" | "network" | "anywhere" | "volume" | "sourceProject"
> &
  Pick<Request, "principal"> &
  NameChoices &
  SecretChoices &
  Consent;

/** @throws BlixardError as `checkRestore` and `planNames` */
export function planRequestedRestore(
  view: StoreView,
  job: BackupJob,
  settings: BackupSettings,
  request: RestoreOptions,
): BackupRestore {
  const restore =
    request.volume === "" && settings.spec !== undefined
      ? planVmRestore(view, job, requireVmSettings(settings), request)
      : planVolumeRestore(view, job, settings, request);
  return { ...restore, changes: describeChanges(view, { ...job, restore }, settings) };
}

function planVmRestore(view: StoreView, job: BackupJob, settings: Settings, request: RestoreOptions): BackupRestore {
  const { stopped, network, anywhere, principal } = request;
  const name = parseVmName(request.name || job.vm);
  const rights = allRights.filter((right) => principal === undefined || hasRight(principal, right));
  const besideOriginal = [job.vmId, job.vm].some((vm) => view.findVm(vm, job.project) !== undefined);
  const secrets = planSecrets(view, job, settings, request);
  const asked = create(BackupRestoreSchema, { name, stopped, network, anywhere, rights, besideOriginal, ...secrets });
  checkRestore(view, { ...job, restore: asked }, settings);
  const restore = { ...asked, ...planNames(view, { ...job, restore: asked }, settings, request) };
  return { ...restore, grants: describeGrants(view, { ...job, restore }, settings) };
}

function planVolumeRestore(
  view: StoreView,
  job: BackupJob,
  settings: BackupSettings,
  request: RestoreOptions,
): BackupRestore {
  const original = request.volume || job.vm;
  const volumeNames = { [original]: request.name || original, ...request.volumeNames };
  if (Object.keys(volumeNames).length > 1)
    throw invalid("volumeNames", `only volume ${describe(original)} is restored`, "Give its new name with --as.");
  const restore = create(BackupRestoreSchema, planSecrets(view, job, settings, request));
  return { ...restore, ...planNames(view, { ...job, restore }, settings, { ...request, volumeNames }) };
}
