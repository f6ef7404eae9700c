/** Implements `--wait` for jobs: follows one to its end, with progress on stderr, also through restarts of servers. */
import { setTimeout as delay } from "node:timers/promises";
import { type BackupJob, BackupJobSchema, BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError, type ErrorCode, errorCodes } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { MAXIMUM_TIMER_MS } from "#base/waiting.ts";
import { hasEnded } from "#kinds/backup-view.ts";
import { activityText, jobText } from "#view/backup-texts.ts";
import { fromRpcError, isPassing } from "#wire/rpc-error.ts";
import type { CommandContext } from "../../context.ts";
import { InterruptedError, WaitTimeoutError } from "../../failure.ts";
import { createProgress } from "../../output/progress.ts";
import { printable } from "../../output/text.ts";

export interface JobWait {
  readonly wait: boolean;
  readonly timeout: number | undefined;
}

const RETRY_MS = 500;
/** Without any answer. A job may take hours, so there is no other limit. */
const PATIENCE_MS = 300_000;

/** Prints the job, or with `--wait` its result. @throws as `followJob` */
export async function reportJob(context: CommandContext, begun: BackupJob, { wait, timeout }: JobWait): Promise<void> {
  await printJob(context, wait ? await followJob(context, begun, timeout) : begun);
}

export function printJob({ printer }: CommandContext, job: BackupJob): Promise<void> {
  const what = job.backupId === "" ? `target ${job.target}` : `backup ${job.backupId}`;
  const line = hasEnded(job)
    ? job.message
    : `job ${job.id} is queued for ${what}; \`blixard backup job wait ${job.id}\` follows it`;
  return printer.message(BackupJobSchema, job, () => [printable(line)]);
}

/** Resolves when the job has succeeded. @throws BlixardError of the job's failure, WaitTimeoutError */
export async function followJob(
  context: CommandContext,
  { id, project, kind, vm, target, restore }: BackupJob,
  timeoutMs: number | undefined,
): Promise<BackupJob> {
  const deadline = AbortSignal.timeout(Math.min(timeoutMs ?? Infinity, MAXIMUM_TIMER_MS));
  const signal = AbortSignal.any([deadline, context.signal]);
  const progress = createProgress(context.io, (kind === "restore" ? restore?.name : vm) || target || "job");
  const backups = await context.node.client(BackupService);
  let last: BackupJob | undefined;
  try {
    for (let failures = 0; last === undefined || !hasEnded(last); failures++) {
      try {
        if (failures > 0) await delay(RETRY_MS, undefined, { signal });
        for await (last of backups.watchBackupJob({ name: id, project }, { signal, timeoutMs: 0 })) {
          failures = 0;
          if (!hasEnded(last)) progress.update(activityText(last), jobText(last));
        }
      } catch (error) {
        if (context.signal.aborted) throw new InterruptedError(`interrupted; job ${id} continues`);
        if (deadline.aborted) {
          const hint = `It continues. \`blixard backup job wait ${id}\` follows it.`;
          throw new WaitTimeoutError(`job ${id} is not done after ${formatDuration(timeoutMs ?? 0)}`, hint);
        }
        if (!isPassing(fromRpcError(error)) || failures * RETRY_MS > PATIENCE_MS) throw error;
      }
    }
  } finally {
    progress.end();
  }
  if (last.failure === undefined) return last;
  const { code = "", hint, field, causes = [] } = last.failure.detail ?? {};
  throw new BlixardError(Object.hasOwn(errorCodes, code) ? (code as ErrorCode) : "INTERNAL", last.failure.message, {
    cause: causes.length === 0 ? undefined : causes.join(": "),
    hint: hint || undefined,
    field: field || undefined,
  });
}
