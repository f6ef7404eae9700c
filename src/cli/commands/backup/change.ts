/** `blixard backup create`, `verify`, `delete` and `prune` */
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { secondText } from "#view/time.ts";
import { defineCommand, flag } from "../../command.ts";
import { confirm } from "../../confirm.ts";
import { waitForAnswer } from "../../wait.ts";
import { operationOptions, vmArgument } from "../vm/vm-operation.ts";
import { backupArgument, choiceOptions, referenceOf, targetOption } from "./backup-options.ts";
import { reportJob } from "./follow-job.ts";

export const backupCreate = defineCommand({
  description:
    "A backup has the VM's settings, its image, and all its disks and volumes at one moment. Its volumes cannot be detached until the job has ended. No policy deletes it.",
  arguments: { vm: { ...vmArgument, description: "Name or ID of a VM, or of a detached volume." } },
  options: { target: targetOption("Target of the backup (default: the project's only one)."), ...operationOptions },
  examples: [{ command: "blixard backup create db --target offsite --wait", explanation: "Back up a VM now" }],
  async run(context, { vm }, { target = "", operationId = "", ...options }) {
    const backups = await context.node.client(BackupService);
    await reportJob(
      context,
      await backups.createBackup({ vm, target, operationId }, { signal: context.signal }),
      options,
    );
  },
});

export const backupVerify = defineCommand({
  description: "Reads all data of the backup, and compares it with its checksums.",
  arguments: { backup: backupArgument },
  options: {
    boot: flag("Instead, restore it into a sealed network, wait until the guest is ready, and delete the copy."),
    ...choiceOptions,
    ...operationOptions,
  },
  examples: [{ command: "blixard backup verify db --boot --wait", explanation: "Prove that the newest backup boots" }],
  async run(context, { backup }, { boot, operationId = context.io.randomHex(16), ...options }) {
    const backups = await context.node.client(BackupService);
    const request = { backup: referenceOf(backup, options), boot, operationId };
    await reportJob(
      context,
      await waitForAnswer(context, backup, (call) => backups.verifyBackup(request, call)),
      options,
    );
  },
});

export const backupDelete = defineCommand({
  description: "This cannot be undone. Other backups keep the data that they share with it.",
  arguments: { id: { description: "ID of the backup." } },
  options: {
    target: choiceOptions.target,
    yes: flag("Do not ask for a confirmation.", { short: "y" }),
    ...operationOptions,
  },
  examples: [{ command: "blixard backup delete 20261226-030000-1a2b3c4d --wait", explanation: "Delete one backup" }],
  async run(context, { id: name }, { target = "", yes, operationId = context.io.randomHex(16), ...options }) {
    const { node, signal } = context;
    const backups = await node.client(BackupService);
    if (!yes) {
      // A damaged backup has no description. The request itself says what else is wrong.
      const backup = await backups.getBackup({ backup: { name, target } }, { signal }).catch(() => undefined);
      const what =
        backup?.id === name ? `The backup of ${backup.vm} from ${secondText(backup.time)}` : `Backup ${name}`;
      await confirm(context, `${what} will be deleted from its target.`, yes);
    }
    await reportJob(
      context,
      await waitForAnswer(context, name, (call) => backups.deleteBackup({ name, target, operationId }, call)),
      options,
    );
  },
});

export const backupPrune = defineCommand({
  description:
    "Policies do this after their backups. The last good backup of a VM, and backups that no policy of this project has made, always stay.",
  arguments: {},
  options: { target: targetOption("Target to prune (default: the project's only one)."), ...operationOptions },
  examples: [{ command: "blixard backup prune --target offsite --wait", explanation: "Free space now" }],
  async run(context, _arguments, { target: name = "", operationId = "", ...options }) {
    const backups = await context.node.client(BackupService);
    await reportJob(context, await backups.pruneBackups({ name, operationId }, { signal: context.signal }), options);
  },
});
