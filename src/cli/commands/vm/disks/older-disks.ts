/** `blixard vm older-disks restore` and `blixard vm older-disks delete` */
import {
  DeleteVmOlderDisksResponseSchema,
  RestoreVmOlderDisksResponseSchema,
  type Vm,
  type VmOlderDisks,
  VmService,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { olderDisksText, restoreLossText } from "#view/vm-texts.ts";
import { anyText, defineCommand, flag, option } from "../../../command.ts";
import { confirm } from "../../../confirm.ts";
import type { CommandContext } from "../../../context.ts";
import { nodeOptions, operationIdOption } from "../../../node-options.ts";
import { printable } from "../../../output/text.ts";
import { usageError } from "../../../usage-error.ts";
import { vmArgument } from "../vm-operation.ts";

const options = {
  number: option("NUMBER", "Which older disks, as `vm get` numbers them (default: the only ones).", anyText),
  yes: flag("Do not ask for confirmation.", { short: "y" }),
  operationId: operationIdOption,
  ...nodeOptions,
};

export const vmOlderDisksRestore = defineCommand({
  description:
    "Use this if the VM's newest disks are lost or unusable. What the guest wrote after the time of the older disks is lost; the command says which time that is, and asks first. The VM must be stopped, or its node must be lost. Its newer disks are kept until it has booted and its copy is complete again.",
  arguments: { vm: vmArgument },
  options,
  examples: [{ command: "blixard vm older-disks restore db", explanation: "Continue db from its older disks" }],
  async run(context, { vm: reference }, { number, yes, operationId = "" }) {
    const { vm, older, request } = await findOlderDisks(context, reference, number);
    await confirm(context, restoreLossText(vm, older), yes);
    const vms = await context.node.client(VmService);
    const response = await vms.restoreVmOlderDisks({ ...request, operationId }, { signal: context.signal });
    await context.printer.message(RestoreVmOlderDisksResponseSchema, response, () => [
      printable(`${vm.name} goes back to its older disks on ${older.nodeId}`),
    ]);
  },
});

export const vmOlderDisksDelete = defineCommand({
  description:
    "Older disks are deleted by themselves when the VM has booted and its copy is complete. Use this if they take the space that the new copy needs, if the cluster has no record of them, or if a repair has kept them. The VM must run. This cannot be undone.",
  arguments: { vm: vmArgument },
  options,
  examples: [{ command: "blixard vm older-disks delete db", explanation: "Free the space of db's older disks" }],
  async run(context, { vm: reference }, { number, yes, operationId = "" }) {
    const { vm, older, request } = await findOlderDisks(context, reference, number);
    await confirm(context, `This deletes older disks of ${vm.name} for good: ${olderDisksText(older)}.`, yes);
    const vms = await context.node.client(VmService);
    const response = await vms.deleteVmOlderDisks({ ...request, operationId }, { signal: context.signal });
    await context.printer.message(DeleteVmOlderDisksResponseSchema, response, () => [
      printable(`the older disks of ${vm.name} on ${older.nodeId} are being deleted`),
    ]);
  },
});

async function findOlderDisks({ node, signal }: CommandContext, reference: string, number: string | undefined) {
  const { vm } = await (await node.client(VmService)).getVm({ vm: reference }, { signal });
  if (vm === undefined) throw new BlixardError("INTERNAL", "the node's response has no VM");
  const older = choose(vm, number);
  return { vm, older, request: { vm: vm.id, node: older.nodeId, epoch: older.epoch } };
}

function choose({ name, olderDisks }: Vm, number: string | undefined): VmOlderDisks {
  if (olderDisks.length === 0) {
    throw new BlixardError("VM_STATE_CONFLICT", `VM ${name} has no older disks`, {
      hint: `\`blixard vm get ${name}\` shows where its disks are.`,
    });
  }
  const [chosen, other] = olderDisks.filter(({ epoch }) => number === undefined || String(epoch) === number);
  if (chosen !== undefined && other === undefined) return chosen;
  return usageError(
    `choose one of the older disks of VM ${name} with --number: ${olderDisks.map(olderDisksText).join("; ")}`,
  );
}
