/**
 * Decides which secrets a backup carries, and under which names they come back. Pure.
 *
 *   the project has the value, under this name or as `password-2`   the VM gets that secret
 *   the name is free                                                a new secret takes it
 *   a secret with another value has the name                        that one is replaced if the user allows it.
 *                                                                   Otherwise, the VM gets `password-2`
 */
import { create } from "@bufbuild/protobuf";
import { type BackupSecret, BackupSecretSchema, type BackupSettings } from "#gen/api/blixard/node/v1/backup_pb.ts";
import type { BackupJob, BackupRestore, RestoreBackupRequest } from "#gen/api/blixard/v1/backup_pb.ts";
import { invalid } from "#model/names.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { chooseName } from "#kinds/free-name.ts";
import { readSecretForVm, secretKind, type StoredSecret } from "#kinds/declared/secret/secret.ts";
import { bytesOf, hasValue, isSameValue, valueOfBytes } from "#model/secret/secret-value.ts";
import { dataOf, volumeKind } from "#kinds/declared/volume.ts";
import { NO_SECRETS, secretNamesOf } from "#model/secret/vm-secrets.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export type SecretChoices = Pick<RestoreBackupRequest, "replaceSecrets" | "keptSecrets">;
export type Consent = Pick<RestoreBackupRequest, "copySecrets" | "preview">;
type Job = Pick<BackupJob, "id" | "kind" | "project" | "targetId" | "vmId">;

/** A target without a key gets no secret. Everybody who can write to it could also choose the values that it returns. */
function isEncrypted(view: StoreView, { targetId }: Job): boolean {
  return view.objectById(backupTargetKind, targetId)?.spec.noEncryption === false;
}

/** Returns the values with which the job's VM runs, or those of its volume's present or last VM. A lost value is empty. */
function findSecrets(view: StoreView, { project, vmId }: Job): ReadonlyMap<string, Uint8Array> {
  const volume = view.objectById(volumeKind, vmId);
  const holderId = volume === undefined ? vmId : dataOf(volume).vmId;
  if (volume !== undefined && holderId === "") {
    const secrets = dataOf(volume).secretIds.flatMap((id) => view.objectById(secretKind, id) ?? []);
    return new Map(
      secrets.map(({ metadata, spec, assigned }) => [(assigned?.deletion ?? metadata).name, bytesOf(spec)]),
    );
  }
  const versions = Object.entries(view.vm(holderId)?.intent.secretVersions ?? {});
  return new Map(
    versions.map(([name, version]) => [name, readSecretForVm(view, project, name, version) ?? new Uint8Array()]),
  );
}

export function secretsForBackup(view: StoreView, job: Job): BackupSecret[] {
  const secrets = isEncrypted(view, job) ? [...findSecrets(view, job)] : [];
  return secrets.flatMap(([name, value]) => (value.length === 0 ? [] : create(BackupSecretSchema, { name, value })));
}

/** Returns a sentence for each secret that the job's backup lacks. */
export function describeOmittedSecrets(view: StoreView, job: Job): readonly string[] {
  const kept = secretsForBackup(view, job).map(({ name }) => name);
  const reason = isEncrypted(view, job) ? "its value is lost" : "the target is not encrypted";
  const omitted = [...findSecrets(view, job).keys()].filter((name) => !kept.includes(name));
  return omitted.map((name) => `it lacks secret ${name}, because ${reason}`);
}

export function secretsInBackup(view: StoreView, job: Job, { secrets }: BackupSettings): readonly BackupSecret[] {
  return isEncrypted(view, job) ? secrets : [];
}

export function hasValueOf({ spec }: StoredSecret, { value }: BackupSecret): boolean {
  return spec.purpose === "vms" && hasValue(spec) && isSameValue(spec, valueOfBytes(value));
}

export function planSecrets(
  view: StoreView,
  job: Job,
  settings: BackupSettings,
  { replaceSecrets: mayReplace = false, keptSecrets: kept = [] }: Partial<SecretChoices> = {},
): Pick<BackupRestore, "secrets" | "replacedSecrets" | "keptSecrets"> {
  const { project } = job;
  const carried = secretsInBackup(view, job, settings);
  const taken = new Set([...carried.map(({ name }) => name), ...secretNamesOf(settings.spec ?? NO_SECRETS)]);
  const replacedSecrets: string[] = [];

  function findName(secret: BackupSecret, index: number): string {
    const { name } = secret;
    const present = view.object(secretKind, project, name);
    if (present !== undefined && hasValueOf(present, secret)) return name;
    // A test never takes a name that users may want.
    if (job.kind === "test") return temporaryName(job, "test", index);
    if (mayReplace && present?.spec.purpose === "vms") {
      replacedSecrets.push(name);
      return temporaryName(job, name, index);
    }
    const isCopy = (other: StoredSecret): boolean =>
      other.metadata.name.replace(/-\d+$/, "") === name && hasValueOf(other, secret);
    const copy = present && view.objects(secretKind, { project }).find(isCopy);
    const isReserved = (each: string): boolean => each !== name && taken.has(each);
    const chosen = copy?.metadata.name ?? chooseName(view, secretKind, { project, name }, isReserved);
    taken.add(chosen);
    return chosen;
  }

  const keptSecrets = carried.map(({ name }) => name).filter((name) => kept.includes(name));
  const names = carried.flatMap((secret, index) =>
    keptSecrets.includes(secret.name) ? [] : [[secret.name, findName(secret, index)] as const],
  );
  return { secrets: Object.fromEntries(names), replacedSecrets, keptSecrets };
}

/** Every operator of the other project could read the values afterwards. @throws BlixardError INVALID_ARGUMENT */
export function requireConsent(
  { project, sourceProject }: Pick<BackupJob, "project" | "sourceProject">,
  restores: readonly BackupJob[],
  { copySecrets, preview }: Consent,
): void {
  const names = new Set(restores.flatMap(({ restore }) => Object.keys(restore?.secrets ?? {})));
  if (sourceProject === "" || names.size === 0 || copySecrets || preview) return;
  const problem = `this would copy secrets of project ${sourceProject} to project ${project}: ${[...names].toSorted().join(", ")}`;
  throw invalid("copySecrets", problem, "To allow that, add --yes, or leave each one out with --keep-secret.");
}

function temporaryName({ id }: Job, stem: string, index: number): string {
  return `${stem.slice(0, 50)}-${id.slice(0, 8)}-${index}`;
}

/** Returns the names by which the restored VM finds its secrets, by their names in the backup. */
export function secretNamesOfVm({ secrets, replacedSecrets }: BackupRestore): ReadonlyMap<string, string> {
  return new Map(Object.entries(secrets).filter(([name]) => !replacedSecrets.includes(name)));
}

export function describeSecrets(restore: BackupRestore, { spec }: BackupSettings): string[] {
  const { secrets, replacedSecrets, keptSecrets } = restore;
  const renamed = Object.entries(secrets).filter(([original, name]) => original !== name);
  const lacking = secretNamesOf(spec ?? NO_SECRETS).filter(
    (name) => !Object.hasOwn(secrets, name) && !keptSecrets.includes(name),
  );
  return [
    ...renamed.map(([original, name]) =>
      replacedSecrets.includes(original)
        ? `secret ${original} gets the value in the backup, and its earlier one goes to the trash as ${name}`
        : `secret ${original} has another value here, so the one in the backup is restored as ${name}`,
    ),
    ...lacking.map((name) => `the backup lacks the value of secret ${name}, and the present one may not open its data`),
  ];
}
