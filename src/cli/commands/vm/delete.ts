/** `blixard vm delete` */
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand } from "../../command.ts";
import { changeVms, forceOption, operationOptions, vmsArgument } from "./vm-operation.ts";
import { vmSpecFromMessage } from "#wire/vm-spec-codec.ts";
import { confirmDeletion, deletionOptions } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";

export const vmDelete = defineCommand({
  summary: "Deletes a VM and its disks.",
  description:
    "Its volumes are detached, and keep their data. Its own persistent disks go to the trash, from which `blixard trash restore` brings the VM back for a day. On a terminal, the command asks first if the VM has such disks.",
  arguments: { vm: vmsArgument },
  options: { force: forceOption, ...deletionOptions, ...operationOptions },
  examples: {
    "Stop a VM, delete its disks and wait until it is gone": "blixard vm delete web --wait",
    "Delete all VMs with a label": "blixard vm delete $(blixard vm list --quiet --label tier=test)",
  },
  run: async (context, { vm: references }, { force, purge, yes, ...options }) => {
    if (!yes && context.io.stdin.isTerminal) await askForDisks(context, references, purge);
    await changeVms(context, references, { method: "deleteVm", fields: { force, purge }, goal: "deleted", options });
  },
});

async function askForDisks(context: CommandContext, references: readonly string[], purge: boolean): Promise<void> {
  const vms = context.node.client(VmService);
  const losses: string[] = [];
  for (const reference of new Set(references)) {
    // The deletion itself reports what is wrong with a name.
    const found = await vms.getVm({ vm: reference }).catch(() => undefined);
    if (found?.vm?.spec === undefined) continue;
    const spec = vmSpecFromMessage(found.vm.spec);
    const disks = spec.disks.flatMap(({ name, kind }) => (kind === "persistent" ? name : []));
    if (spec.rootDisk === "persistent" && found.vm.imageDiskBytes > 0n) disks.unshift("root");
    if (disks.length > 0 && spec.protect !== true)
      losses.push(`the disks of VM ${found.vm.name} (${disks.join(", ")})`);
  }
  if (losses.length > 0) await confirmDeletion(context, losses.join(" and "), purge);
}
