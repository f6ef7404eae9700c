/** `blixard backup list` and `get` */
import { type Backup, BackupSchema, BackupService, ListBackupsResponseSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { originText } from "#kinds/declared/backup/backup-records.ts";
import { backupProperties, checksText, subjectText } from "#view/backup-texts.ts";
import { ageText, secondText } from "#view/time.ts";
import { pagesOf } from "../../client/node-connection.ts";
import { defineCommand, flag } from "../../command.ts";
import { allProjectsOption, nodeOptions } from "../../node-options.ts";
import { type Column, renderProperties, withProjectColumn } from "../../output/table.ts";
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
  examples: { "List the backups of one VM, oldest first": "blixard backup list db" },
  readOnly: true,
  async run({ node, io, printer }, { vm = "" }, { target = "", allProjects, quiet }) {
    const pages = await pagesOf(node.client(BackupService).listBackups, { vm, target, allProjects, refresh: true });
    const backups = pages.flatMap((page) => page.backups);
    const problems = pages.flatMap((page) => page.problems);
    await printer.warn(...problems);
    if (quiet) return printer.lines(backups.map(({ id }) => printable(id)));
    const columns: readonly Column<Backup>[] = [
      { title: "ID", value: ({ id }) => id },
      { title: "VM", value: subjectText },
      { title: "TIME", value: ({ time }) => secondText(time) },
      { title: "AGE", align: "right", value: ({ time }) => ageText(time, io.now()) },
      { title: "TARGET", value: (backup) => backup.target },
      { title: "POLICY", value: ({ policy }) => policy },
      { title: "SIZE", align: "right", value: ({ sizeBytes }) => approximateSize(sizeBytes) },
      { title: "ADDED", align: "right", value: ({ storedBytes }) => approximateSize(storedBytes) },
      { title: "VERIFIED", value: checksText },
      ...(backups.some(({ foreign }) => foreign) ? [{ title: "WRITTEN BY", value: originText }] : []),
    ];
    const list = {
      rows: backups,
      columns: withProjectColumn(columns, allProjects),
      whenEmpty: "There are no backups.",
    };
    return printer.list(ListBackupsResponseSchema, { backups, problems }, list);
  },
});

export const backupGet = defineCommand({
  summary: "Shows a backup.",
  arguments: { backup: backupArgument },
  options: { ...choiceOptions, ...nodeOptions },
  examples: { "Show the backup that a restore would use": "blixard backup get db" },
  readOnly: true,
  async run({ node, io, printer }, { backup: name }, options) {
    const backup = await node.client(BackupService).getBackup({ backup: referenceOf(name, options) });
    const properties = backupProperties(backup, io.now());
    await printer.message(BackupSchema, backup, (layout) => renderProperties(properties, layout));
  },
});
