/** `blixard backup create`, `verify`, `delete`, `prune` and `key create` */
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { MINIMUM_KEY_BYTES } from "#model/backup/archive.ts";
import { secondText } from "#view/time.ts";
import { defineCommand, flag } from "../../command.ts";
import { confirm, deletionOptions } from "../../confirm.ts";
import { vmArgument } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { waitForAnswer } from "../../wait.ts";
import { operationOptions } from "../vm/vm-operation.ts";
import { backupArgument, choiceOptions, referenceOf, targetOption } from "./backup-options.ts";
import { reportJob } from "./jobs.ts";

export const backupCreate = defineCommand({
  summary: "Backs up a VM while it runs, or a single volume.",
  description:
    "A backup has the VM's settings, its image, and all its disks and volumes at one moment. Its volumes cannot be detached until the job has ended. No policy deletes it.",
  arguments: { vm: { ...vmArgument, description: "Name or ID of a VM, or of a volume." } },
  options: { target: targetOption("Target of the backup (default: the project's only one)."), ...operationOptions },
  examples: { "Back up a VM now": "blixard backup create db --target offsite --wait" },
  async run(context, { vm }, { target = "", operationId = "", ...options }) {
    const job = await context.node.client(BackupService).createBackup({ vm, target, operationId });
    await reportJob(context, job, options);
  },
});

export const backupVerify = defineCommand({
  summary: "Checks that a backup can be restored.",
  description: "Reads all data of the backup, and compares it with its checksums.",
  arguments: { backup: backupArgument },
  options: {
    boot: flag("Instead, restore it into a sealed network, wait until the guest is ready, and delete the copy."),
    ...choiceOptions,
    ...operationOptions,
  },
  examples: { "Prove that the newest backup boots": "blixard backup verify db --boot --wait" },
  async run(context, { backup }, { boot, operationId = context.io.randomHex(16), ...options }) {
    const backups = context.node.client(BackupService);
    const request = { backup: referenceOf(backup, options), boot, operationId };
    const job = await waitForAnswer(context, backup, (call) => backups.verifyBackup(request, call));
    await reportJob(context, job, options);
  },
});

export const backupDelete = defineCommand({
  summary: "Deletes a backup.",
  description: "This cannot be undone. Other backups keep the data that they share with it.",
  arguments: { id: { description: "ID of the backup." } },
  options: {
    target: choiceOptions.target,
    yes: deletionOptions.yes,
    ...operationOptions,
  },
  examples: { "Delete one backup": "blixard backup delete 20261226-030000-1a2b3c4d --wait" },
  async run(context, { id: name }, { target = "", yes, operationId = context.io.randomHex(16), ...options }) {
    const backups = context.node.client(BackupService);
    if (!yes) {
      // Without a node, the command fails before it asks.
      await context.node.open();
      // A damaged backup has no description. The request itself says what else is wrong.
      const backup = await backups.getBackup({ backup: { name, target } }).catch(() => undefined);
      const what =
        backup?.id === name ? `The backup of ${backup.vm} from ${secondText(backup.time)}` : `Backup ${name}`;
      await confirm(context, `${what} will be deleted from its target.`, yes);
    }
    const job = await waitForAnswer(context, name, (call) => backups.deleteBackup({ name, target, operationId }, call));
    await reportJob(context, job, options);
  },
});

export const backupPrune = defineCommand({
  summary: "Deletes expired backups and frees their space.",
  description:
    "Policies do this after their backups. The last good backup of a VM, and backups that no policy of this project has made, always stay.",
  options: { target: targetOption("Target to prune (default: the project's only one)."), ...operationOptions },
  examples: { "Free space now": "blixard backup prune --target offsite --wait" },
  async run(context, _arguments, { target: name = "", operationId = "", ...options }) {
    await reportJob(context, await context.node.client(BackupService).pruneBackups({ name, operationId }), options);
  },
});

export const backupKeyCreate = defineCommand({
  summary: "Writes a new key to a file.",
  description: "Keep a copy of the key outside the cluster. Without it, nobody can restore the backups.",
  arguments: { file: { description: "File to write. It must not exist.", complete: "file" } },
  options: {},
  examples: { "Make a key for a new target": "blixard backup key create backup.key" },
  async run({ io, printer }, { file }) {
    const key = `${randomBytes(MINIMUM_KEY_BYTES).toString("base64url")}\n`;
    try {
      await writeFile(resolve(io.workingDirectory, file), key, { flag: "wx", mode: 0o600, flush: true });
    } catch (cause) {
      const hint =
        systemCodeOf(cause) === "EEXIST"
          ? "Choose another name. Backups may need the key in this file."
          : "Check that its folder exists, and that you may write to it.";
      throw new BlixardError("FILE_UNUSABLE", `${file} cannot be created`, { cause, hint });
    }
    await printer.lines([
      printable(`${file} has a new key. Keep a copy outside the cluster: no restore works without it.`),
    ]);
  },
});
