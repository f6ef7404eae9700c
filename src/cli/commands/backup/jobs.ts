/** `blixard backup job list`, `wait` and `cancel`. A job may take hours, so a wait has no timeout by default. */
import { create } from "@bufbuild/protobuf";
import {
  type BackupJob,
  BackupJobSchema,
  BackupService,
  ListBackupJobsResponseSchema,
} from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError, type ErrorCode, errorCodes } from "#base/errors.ts";
import { hasEnded } from "#kinds/declared/backup/backup-records.ts";
import { activityText, jobStateText, jobText } from "#view/backup-texts.ts";
import { ageText } from "#view/time.ts";
import { pagesOf } from "../../client/node-connection.ts";
import { defineCommand } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { allProjectsOption, changeOptions, nodeOptions } from "../../node-options.ts";
import { type Column, renderTable, withProjectColumn } from "../../output/table.ts";
import { startLimit, type TimeLimit, waitFor, waitOptions, type WaitOptions } from "../../wait.ts";

const jobArgument = { description: "ID of the job." };
const EXAMPLE_ID = "1a2b3c4d-7f0a-8d5e-9a53-0b1f6f1c9e11";

export const backupJobList = defineCommand({
  summary: "Lists backups, restores and other jobs with their progress.",
  description: "Of the jobs that have ended, the last few of each VM are kept.",
  arguments: { vm: { description: "Show only the jobs of the VM with this name.", optional: true, complete: "vm" } },
  options: { allProjects: allProjectsOption, ...nodeOptions },
  examples: { "See why a backup has failed": "blixard backup job list db" },
  readOnly: true,
  async run({ node, io, printer }, { vm = "" }, { allProjects }) {
    const pages = await pagesOf(node.client(BackupService).listBackupJobs, { vm, allProjects });
    const jobs = pages.flatMap((page) => page.jobs);
    const columns: readonly Column<BackupJob>[] = [
      { title: "ID", value: ({ id }) => id },
      { title: "KIND", value: ({ kind }) => kind },
      { title: "VM", value: (job) => job.vm },
      { title: "TARGET", value: ({ target }) => target },
      { title: "STATE", value: jobStateText, style: ({ failure }) => failure && "red" },
      { title: "AGE", align: "right", value: ({ created }) => ageText(created?.time, io.now()) },
      { title: "MESSAGE", value: jobText },
    ];
    await printer.message(ListBackupJobsResponseSchema, { jobs }, (layout) =>
      jobs.length === 0
        ? ["There are no jobs."]
        : // The messages are what people look for here.
          renderTable(jobs, { ...layout, width: undefined }, withProjectColumn(columns, allProjects)),
    );
  },
});

export const backupJobWait = defineCommand({
  summary: "Follows a job to its end.",
  description: "Shows its progress on stderr, and fails if the job fails.",
  arguments: { id: jobArgument },
  options: { timeout: waitOptions.timeout, ...nodeOptions },
  examples: { "Wait for a job": `blixard backup job wait ${EXAMPLE_ID}` },
  readOnly: true,
  run: async (context, { id }, { timeout }) =>
    printJob(context, await followJob(context, startLimit(timeout), create(BackupJobSchema, { id }))),
});

export const backupJobCancel = defineCommand({
  summary: "Cancels a job.",
  description: "A restore removes the VM and the volumes that it has created.",
  arguments: { id: jobArgument },
  options: changeOptions,
  examples: { "Cancel a job": `blixard backup job cancel ${EXAMPLE_ID}` },
  async run({ node, printer }, { id: name }, { operationId = "" }) {
    const job = await node.client(BackupService).cancelBackupJob({ name, operationId });
    const result = hasEnded(job) ? `has already ${jobStateText(job)}` : "is being cancelled";
    await printer.message(BackupJobSchema, job, () => [`job ${job.id} ${result}`]);
  },
});

/** Prints the job, or with `--wait` its result. @throws as `followJob` */
export async function reportJob(context: CommandContext, begun: BackupJob, options: WaitOptions): Promise<void> {
  await printJob(context, options.wait ? await followJob(context, startLimit(options.timeout), begun) : begun);
}

export function printJob({ printer }: CommandContext, job: BackupJob): Promise<void> {
  const what = job.backupId === "" ? `target ${job.target}` : `backup ${job.backupId}`;
  const line = hasEnded(job)
    ? job.message
    : `job ${job.id} is queued for ${what}; \`blixard backup job wait ${job.id}\` follows it`;
  return printer.outcome(BackupJobSchema, job, line);
}

/** Resolves when the job has succeeded. @throws as `waitFor`; BlixardError of the job's failure */
export async function followJob(context: CommandContext, limit: TimeLimit, begun: BackupJob): Promise<BackupJob> {
  const { id, project, kind, vm, target, restore } = begun;
  const backups = context.node.client(BackupService);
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
