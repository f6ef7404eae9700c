/** `blixard backup list` and `get` */
import { create } from "@bufbuild/protobuf";
import { type Backup, BackupSchema, BackupService, ListBackupsResponseSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { isOfVolume, originText } from "#kinds/backup-view.ts";
import { checksText, checkText, disksText, guestText, subjectText } from "#view/backup-texts.ts";
import { ageText, secondText } from "#view/time.ts";
import { pagesOf } from "../../client/node-connection.ts";
import { defineCommand, flag } from "../../command.ts";
import { allProjectsOption, nodeOptions } from "../../node-options.ts";
import { type Column, renderProperties, renderTable, withProjectColumn } from "../../output/table.ts";
import { printable } from "../../output/text.ts";
import { backupArgument, choiceOptions, referenceOf, targetOption } from "./backup-options.ts";

export const backupList = defineCommand({
  summary: "Lists backups.",
  description: "The list comes from the targets, so it also has backups of deleted VMs and of other clusters.",
  arguments: { vm: { description: "Show only the backups of the VM with this name.", optional: true, complete: "vm" } },
  options: {
    target: targetOption("Show only the backups in this target."),
    allProjects: allProjectsOption,
    quiet: flag("Print only the IDs, one per line.", { short: "q" }),
    ...nodeOptions,
  },
  examples: [{ command: "blixard backup list db", explanation: "List the backups of one VM, oldest first" }],
  readOnly: true,
  async run({ node, io, printer, signal }, { vm = "" }, { target = "", allProjects, quiet }) {
    const { listBackups } = await node.client(BackupService);
    const request = { vm, target, allProjects, refresh: true };
    const pages = await Array.fromAsync(pagesOf((pageToken) => listBackups({ ...request, pageToken }, { signal })));
    const backups = pages.flatMap((page) => page.backups);
    const problems = pages.flatMap((page) => page.problems);
    for (const problem of problems) await io.stderr.write(`warning: ${printable(problem)}\n`);
    if (quiet) return printer.lines(backups.map(({ id }) => printable(id)));
    const columns: readonly Column<Backup>[] = [
      { title: "ID", value: ({ id }) => id },
      { title: "VM", value: subjectText },
      { title: "TIME", value: ({ time }) => secondText(time) },
      { title: "AGE", align: "right", value: ({ time }) => ageText(time, io.now()) },
      { title: "TARGET", value: (backup) => backup.target },
      { title: "POLICY", value: ({ policy }) => policy },
      { title: "SIZE", align: "right", value: ({ sizeBytes }) => approximateSize(Number(sizeBytes)) },
      { title: "ADDED", align: "right", value: ({ storedBytes }) => approximateSize(Number(storedBytes)) },
      { title: "VERIFIED", value: checksText },
      ...(backups.some(({ foreign }) => foreign) ? [{ title: "WRITTEN BY", value: originText }] : []),
    ];
    return printer.message(
      ListBackupsResponseSchema,
      create(ListBackupsResponseSchema, { backups, problems }),
      (layout) =>
        backups.length === 0
          ? ["There are no backups."]
          : renderTable(withProjectColumn(columns, allProjects), backups, layout),
    );
  },
});

export const backupGet = defineCommand({
  summary: "Shows a backup.",
  arguments: { backup: backupArgument },
  options: { ...choiceOptions, ...nodeOptions },
  examples: [{ command: "blixard backup get db", explanation: "Show the backup that a restore would use" }],
  readOnly: true,
  async run({ node, io, printer, signal }, { backup: name }, options) {
    const { getBackup } = await node.client(BackupService);
    const backup = await getBackup({ backup: referenceOf(name, options) }, { signal });
    const properties = [
      ["ID", backup.id],
      [isOfVolume(backup) ? "Volume" : "VM", `${backup.vm} (${backup.vmId})`],
      ["Time", secondText(backup.time)],
      ["Target", backup.target],
      ["Policy", backup.policy],
      ["Written by", originText(backup)],
      ["Guest", guestText(backup)],
      ["Disks", disksText(backup)],
      ["Size of disks", approximateSize(Number(backup.sizeBytes))],
      ["Added to target", approximateSize(Number(backup.storedBytes))],
      ["Data verified", checkText(backup.dataCheck, io.now())],
      ["Restore tested", checkText(backup.bootCheck, io.now())],
    ] as const;
    await printer.message(BackupSchema, backup, (layout) => renderProperties(properties, layout));
  },
});
