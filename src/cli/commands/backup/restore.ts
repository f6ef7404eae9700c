/** `blixard backup restore` */
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { networkToMessage } from "#wire/vm-network-codec.ts";
import { defineCommand, flag, option, repeatedByKey, textOption } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { mergeNetworks } from "../../vm/vm-draft.ts";
import { networkOf } from "../../vm/vm-options.ts";
import { waitForVm } from "../../vm/wait-for-vm.ts";
import { startLimit, VM_TIMEOUT_MS, waitForAnswer } from "../../wait.ts";
import { operationOptions } from "../vm/vm-operation.ts";
import { backupArgument, choiceOptions, confirmSecrets, referenceOf, sourceOptions } from "./backup-options.ts";
import { followJob, printJob } from "./jobs.ts";

export const backupRestore = defineCommand({
  summary: "Creates a VM or a volume from a backup.",
  description:
    "It never replaces a VM. The name of a volume stands for the newest backup that has it, and restores only that volume. Volumes get their names from the backup, and fill empty volumes with these names. If a name is taken, a VM that is restored with --as gets a volume such as pgdata-2. The command prints every name that changes. The image and the secrets are restored too, if the project lacks them. If a secret has another value, the VM gets that of the backup under a name such as db-password-2. While the original VM exists, the new one gets other host ports and another MAC address.",
  arguments: { backup: backupArgument },
  options: {
    as: textOption(
      "NAME",
      "Name of the new VM, or of the volume if only one is restored (default: the name in the backup).",
    ),
    ...choiceOptions,
    ...sourceOptions,
    volume: textOption("NAME", "Restore only this volume of the backup, and no VM."),
    renameVolume: repeatedByKey("OLD=NEW", "Give a volume of the backup another name.", parseRenaming),
    replaceVolumes: flag("Replace detached volumes that have data. They go to the trash when the restore is complete."),
    replaceSecrets: flag("Give secrets with other values those of the backup. Their earlier values go to the trash."),
    stopped: flag("Do not start the VM."),
    network: option("NETWORK", "Another network: the name of a private one, none, user or bridge=NAME.", networkOf),
    anywhere: flag("Leave out the VM's constraints, affinities and processor, which these nodes may not meet."),
    yes: flag("Do not ask before secrets are copied from another project.", { short: "y" }),
    ...operationOptions,
  },
  examples: {
    "Restore the newest backup": "blixard backup restore db --target offsite --as db-2 --wait",
    "Look at earlier data, without disturbing anything":
      "blixard backup restore db --at 2026-12-24 --as old-db --network none",
    "Give a detached volume its data from the VM's newest backup":
      "blixard backup restore db --volume pgdata --replace-volumes --wait",
  },
  async run(context, { backup }, options) {
    const { as: name = "", stopped, anywhere, operationId = context.io.randomHex(16) } = options;
    const chosen = options.network && mergeNetworks(options.network, {});
    const network = chosen && networkToMessage(chosen);
    const { volume = "", replaceVolumes, replaceSecrets } = options;
    const volumeNames = Object.fromEntries(options.renameVolume);
    const request = {
      backup: referenceOf(backup, options),
      name,
      stopped,
      network,
      anywhere,
      volume,
      volumeNames,
      replaceVolumes,
      replaceSecrets,
      sourceProject: options.from ?? "",
      keptSecrets: options.keepSecret,
      operationId,
    };
    const backups = context.node.client(BackupService);
    const send = (more: { readonly preview: true } | { readonly copySecrets: boolean }) =>
      waitForAnswer(context, backup, (call) => backups.restoreBackup({ ...request, ...more }, call));
    const previews = options.from === undefined || options.yes ? [] : [await send({ preview: true })];
    const begun = await send({ copySecrets: options.yes || (await confirmSecrets(context, previews, false)) });
    const grants = begun.restore?.grants ?? [];
    if (grants.length > 0) {
      await context.printer.note(
        `warning: target ${begun.target} is not encrypted, so others may have changed this backup. The VM gets:`,
        ...grants.map((grant) => `  ${grant}`),
        `If you do not expect this, run \`blixard backup job cancel ${begun.id}\`, or delete the VM.`,
      );
    }
    for (const change of begun.restore?.changes ?? []) await context.printer.note(`note: ${change}`);
    if (!options.wait) return printJob(context, begun);
    const limit = startLimit(options.timeout);
    const job = await followJob(context, limit, begun);
    if (stopped || job.restore?.name === "") return printJob(context, job);
    const vms = context.node.client(VmService);
    const restored = { vm: job.restore?.name ?? "", project: job.project };
    const { vm } = await waitForAnswer(context, restored.vm, (call) => vms.getVm(restored, call));
    const bootLimit = options.timeout === undefined ? startLimit(VM_TIMEOUT_MS) : limit;
    if (vm !== undefined) await waitForVm(context, bootLimit, "running", vm);
    return printJob(context, job);
  },
});

function parseRenaming(text: string): readonly [string, string] {
  const [, original, name] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  if (original !== undefined && name !== undefined) return [original, name];
  return usageError(`"${text}" does not have two names`, "Write it like pgdata=pgdata-copy.");
}
