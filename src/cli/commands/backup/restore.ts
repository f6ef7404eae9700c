/** `blixard backup restore` */
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { networkToMessage } from "#wire/vm-network-codec.ts";
import { anyText, defineCommand, flag, option } from "../../command.ts";
import { mergeNetworks } from "../../vm/vm-draft.ts";
import { networkOf } from "../../vm/vm-options.ts";
import { waitForVm } from "../../vm/wait-for-vm.ts";
import { DEFAULT_WAIT_TIMEOUT_MS } from "../vm/vm-operation.ts";
import { backupArgument, choiceOptions, jobOptions, referenceOf } from "./backup-options.ts";
import { followJob, printJob } from "./follow-job.ts";

export const backupRestore = defineCommand({
  description:
    "It never replaces anything: the VM and its volumes are new. The image is restored too, if the project lacks it. While the original VM exists, the new one gets other host ports and another MAC address.",
  arguments: { backup: backupArgument },
  options: {
    as: option("NAME", "Name of the new VM (default: the name in the backup).", anyText),
    ...choiceOptions,
    stopped: flag("Do not start the VM."),
    network: option("NETWORK", "Another network: the name of a private one, none, user or bridge=NAME.", networkOf),
    anywhere: flag("Leave out the VM's constraints, affinities and processor, which these nodes may not meet."),
    ...jobOptions,
  },
  examples: [
    {
      command: "blixard backup restore db --target offsite --as db-2 --wait",
      explanation: "Restore the newest backup",
    },
    {
      command: "blixard backup restore db --at 2026-12-24 --as old-db --network none",
      explanation: "Look at earlier data, without disturbing anything",
    },
  ],
  async run(context, { backup }, { as: name = "", stopped, anywhere, operationId = "", ...options }) {
    const { node, io, signal } = context;
    const chosen = options.network && mergeNetworks(options.network, {});
    const network = chosen && networkToMessage(chosen);
    const request = { backup: referenceOf(backup, options), name, stopped, network, anywhere, operationId };
    const begun = await (await node.client(BackupService)).restoreBackup(request, { signal, timeoutMs: 0 });
    if (!options.wait) return printJob(context, begun);
    const startMs = io.now();
    const job = await followJob(context, begun, options.timeout);
    const { vm } = await (
      await node.client(VmService)
    ).getVm({ vm: job.restore?.name ?? "", project: job.project }, { signal });
    const timeoutMs = options.timeout ?? DEFAULT_WAIT_TIMEOUT_MS;
    const leftMs = options.timeout === undefined ? timeoutMs : Math.max(0, Math.round(startMs + timeoutMs - io.now()));
    if (vm !== undefined && !stopped) await waitForVm(context, { goal: "running", vm, timeoutMs, leftMs });
    return printJob(context, job);
  },
});
