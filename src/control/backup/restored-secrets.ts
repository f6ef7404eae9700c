/**
 * The secrets of a restore. Each value that the project lacks becomes a new secret, so a restore that fails has changed
 * none. Only a complete restore replaces a secret: that swaps its value with the new one, which then goes to the trash.
 */
import { create } from "@bufbuild/protobuf";
import type { BackupSettings } from "#gen/api/blixard/node/v1/backup_pb.ts";
import { SecretSpecSchema } from "#gen/api/blixard/v1/secret_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { TRASH } from "#kinds/kind.ts";
import { secretKind, type StoredSecret } from "#kinds/declared/secret/secret.ts";
import { hasValue, type SecretValue, valueOfBytes } from "#model/secret/secret-value.ts";
import { stepIdOf } from "./backup-environment.ts";
import { type JobRun, unless } from "./job-run.ts";
import type { RestoreJob } from "./plan-restore.ts";
import { hasValueOf, secretsInBackup } from "./plan-secrets.ts";
import { ignoreRefusal, requestOf } from "./restored-volumes.ts";

/** @throws BlixardError OBJECT_CHANGED, QUOTA_EXCEEDED */
export async function createSecrets(run: JobRun, job: RestoreJob, settings: BackupSettings): Promise<void> {
  const { project } = job;
  const names = new Map(Object.entries(job.restore.secrets));
  for (const [index, secret] of secretsInBackup(run.cache.snapshot(), job, settings).entries()) {
    const name = names.get(secret.name);
    if (name === undefined) continue;
    if (findSecret(run, name) === undefined) {
      const request = { project, caller: job.created?.caller, stepId: stepIdOf(job.id, `secret-${index}`) };
      const spec = specOf(valueOfBytes(secret.value));
      // Another restore may be faster.
      await run.objects.create(secretKind, { ...request, name, spec }, run.signal).catch(unless("OBJECT_NAME_TAKEN"));
    }
    const present = findSecret(run, name);
    if (present !== undefined && hasValueOf(present, secret)) continue;
    throw new BlixardError("OBJECT_CHANGED", `secret ${name} has changed since the restore was requested`, {
      hint: "Restore the backup again.",
    });
  }
}

/** Call it when the restore is complete. Resolves with a sentence for each secret that cannot be replaced. */
export async function replaceSecrets(run: JobRun, { id, restore }: RestoreJob): Promise<readonly string[]> {
  const failures: string[] = [];
  for (const [index, name] of restore.replacedSecrets.entries()) {
    const staged = restore.secrets[name] ?? "";
    const stepId = stepIdOf(id, `replace-${index}`);
    const isSwapped = (): boolean => findSecret(run, name)?.metadata.updated?.operationId === stepId;
    const [earlier, restored] = [findSecret(run, name), findSecret(run, staged)];
    if (earlier !== undefined && restored !== undefined && !isSwapped()) {
      const update = ({ metadata }: StoredSecret, value: SecretValue) => {
        const input = { ...requestOf(run), name: metadata.name, generation: metadata.generation, stepId };
        return { verb: "update", kind: secretKind, input: { ...input, spec: specOf(value) } } as const;
      };
      const swap = [
        ...(hasValue(earlier.spec) ? [update(restored, earlier.spec)] : []),
        update(earlier, restored.spec),
      ];
      await run.objects.together(swap, run.term.signal).catch(ignoreRefusal);
    }
    if (isSwapped()) await deleteSecret(run, staged);
    else failures.push(`secret ${name} could not be replaced, and the value in the backup is in ${staged}`);
  }
  return failures;
}

/** Call it when the VM is gone. What a restore has brought back stays for the next attempt, which may have begun. */
export async function removeTemporarySecrets(run: JobRun, { id, kind, restore }: RestoreJob): Promise<void> {
  const createdIn = (project: string): readonly StoredSecret[] => [
    ...run.cache
      .snapshot()
      .objects(secretKind, { project })
      .filter(({ metadata }) => metadata.created?.operationId.startsWith(stepIdOf(id, "secret-"))),
  ];
  const staged = restore.replacedSecrets.map((name) => restore.secrets[name]);
  for (const { metadata } of createdIn(run.job.project))
    if (kind === "test" || staged.includes(metadata.name)) await deleteSecret(run, metadata.id);
  for (const { metadata } of createdIn(TRASH))
    await run.trash.purge({ ...requestOf(run), item: metadata.id }, run.term.signal).catch(unless("OBJECT_"));
}

function findSecret({ cache, job }: JobRun, name: string): StoredSecret | undefined {
  return cache.snapshot().object(secretKind, job.project, name);
}

async function deleteSecret(run: JobRun, name: string): Promise<void> {
  await run.objects.delete(secretKind, { ...requestOf(run), name }, run.term.signal).catch(unless("OBJECT_"));
}

function specOf({ value, valueBase64 }: SecretValue) {
  return create(SecretSpecSchema, { value, valueBase64 });
}
