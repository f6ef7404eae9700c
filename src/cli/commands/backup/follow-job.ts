/** Waits for the jobs of backups. A job may take hours, so there is no timeout by default. */
import { type BackupJob, BackupJobSchema, BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError, type ErrorCode, errorCodes } from "#base/errors.ts";
import { hasEnded } from "#kinds/backup-view.ts";
import { activityText, jobText } from "#view/backup-texts.ts";
import type { CommandContext } from "../../context.ts";
import { printable } from "../../output/text.ts";
import { startLimit, type TimeLimit, waitFor, type WaitOptions } from "../../wait.ts";

/** Prints the job, or with `--wait` its result. @throws as `followJob` */
export async function reportJob(
  context: CommandContext,
  begun: BackupJob,
  { wait, timeout }: WaitOptions,
): Promise<void> {
  await printJob(context, wait ? await followJob(context, startLimit(timeout), begun) : begun);
}

export function printJob({ printer }: CommandContext, job: BackupJob): Promise<void> {
  const what = job.backupId === "" ? `target ${job.target}` : `backup ${job.backupId}`;
  const line = hasEnded(job)
    ? job.message
    : `job ${job.id} is queued for ${what}; \`blixard backup job wait ${job.id}\` follows it`;
  return printer.message(BackupJobSchema, job, () => [printable(line)]);
}

/** Resolves when the job has succeeded. @throws as `waitFor`; BlixardError of the job's failure */
export async function followJob(
  context: CommandContext,
  limit: TimeLimit,
  { id, project, kind, vm, target, restore }: BackupJob,
): Promise<BackupJob> {
  const backups = await context.node.client(BackupService);
  const last = await waitFor(context, limit, {
    name: `job ${id}`,
    label: (kind === "restore" && restore?.name) || vm || target || "job",
    goal: "done",
    hint: `\`blixard backup job wait ${id}\` follows it.`,
    read: (call) => backups.watchBackupJob({ name: id, project }, call),
    judge(job) {
      const state = activityText(job);
      const detail = jobText(job);
      return hasEnded(job) ? undefined : { state, detail, reason: `it is ${state}${detail && ` (${detail})`}` };
    },
  });
  if (last.failure === undefined) return last;
  const { code = "", hint, field, causes = [] } = last.failure.detail ?? {};
  throw new BlixardError(Object.hasOwn(errorCodes, code) ? (code as ErrorCode) : "INTERNAL", last.failure.message, {
    cause: causes.length === 0 ? undefined : causes.join(": "),
    hint: hint || undefined,
    field: field || undefined,
  });
}
