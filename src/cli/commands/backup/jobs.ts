/** `blixard backup job list`, `wait` and `cancel` */
import { create } from "@bufbuild/protobuf";
import {
  type BackupJob,
  BackupJobSchema,
  BackupService,
  ListBackupJobsResponseSchema,
} from "#gen/api/blixard/v1/backup_pb.ts";
import { hasEnded } from "#kinds/backup-view.ts";
import { jobStateText, jobText } from "#view/backup-texts.ts";
import { ageText } from "#view/time.ts";
import { pagesOf } from "../../client/node-connection.ts";
import { defineCommand } from "../../command.ts";
import { allProjectsOption, nodeOptions, operationIdOption } from "../../node-options.ts";
import { type Column, renderTable, withProjectColumn } from "../../output/table.ts";
import { startLimit, waitOptions } from "../../wait.ts";
import { followJob, printJob } from "./follow-job.ts";

const jobArgument = { description: "ID of the job." };
const EXAMPLE_ID = "1a2b3c4d-7f0a-8d5e-9a53-0b1f6f1c9e11";

export const backupJobList = defineCommand({
  description: "Of the jobs that have ended, the last few of each VM are kept.",
  arguments: { vm: { description: "Show only the jobs of the VM with this name.", optional: true, complete: "vm" } },
  options: { allProjects: allProjectsOption, ...nodeOptions },
  examples: [{ command: "blixard backup job list db", explanation: "See why a backup has failed" }],
  readOnly: true,
  async run({ node, io, printer, signal }, { vm = "" }, { allProjects }) {
    const { listBackupJobs } = await node.client(BackupService);
    const pages = pagesOf((pageToken) => listBackupJobs({ vm, allProjects, pageToken }, { signal }));
    const jobs = (await Array.fromAsync(pages)).flatMap((page) => page.jobs);
    const columns: readonly Column<BackupJob>[] = [
      { title: "ID", value: ({ id }) => id },
      { title: "KIND", value: ({ kind }) => kind },
      { title: "VM", value: (job) => job.vm },
      { title: "TARGET", value: ({ target }) => target },
      { title: "STATE", value: jobStateText, style: ({ failure }) => failure && "red" },
      { title: "AGE", align: "right", value: ({ created }) => ageText(created?.time, io.now()) },
      { title: "MESSAGE", value: jobText },
    ];
    await printer.message(ListBackupJobsResponseSchema, create(ListBackupJobsResponseSchema, { jobs }), (layout) =>
      jobs.length === 0
        ? ["There are no jobs."]
        : // The messages are what people look for here.
          renderTable(withProjectColumn(columns, allProjects), jobs, { ...layout, width: undefined }),
    );
  },
});

export const backupJobWait = defineCommand({
  description: "Shows its progress on stderr, and fails if the job fails.",
  arguments: { id: jobArgument },
  options: { timeout: waitOptions.timeout, ...nodeOptions },
  examples: [{ command: `blixard backup job wait ${EXAMPLE_ID}`, explanation: "Wait for a job" }],
  readOnly: true,
  run: async (context, { id }, { timeout }) =>
    printJob(context, await followJob(context, startLimit(timeout), create(BackupJobSchema, { id }))),
});

export const backupJobCancel = defineCommand({
  description: "A restore removes the VM and the volumes that it has created.",
  arguments: { id: jobArgument },
  options: { operationId: operationIdOption, ...nodeOptions },
  examples: [{ command: `blixard backup job cancel ${EXAMPLE_ID}`, explanation: "Cancel a job" }],
  async run({ node, printer, signal }, { id: name }, { operationId = "" }) {
    const job = await (await node.client(BackupService)).cancelBackupJob({ name, operationId }, { signal });
    const result = hasEnded(job) ? `has already ${jobStateText(job)}` : "is being cancelled";
    await printer.message(BackupJobSchema, job, () => [`job ${job.id} ${result}`]);
  },
});
