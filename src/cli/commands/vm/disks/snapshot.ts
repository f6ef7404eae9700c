/** `blixard vm snapshot create`, `list`, `restore` and `delete` */
import {
  CreateVmSnapshotResponseSchema,
  DeleteVmSnapshotResponseSchema,
  ListVmSnapshotsResponseSchema,
  RestoreVmSnapshotResponseSchema,
  VmService,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { snapshotDisksText, snapshotGuestText, snapshotRestoredLines } from "#view/image-texts.ts";
import { ageText } from "#view/time.ts";
import { defineCommand } from "../../../command.ts";
import { confirm, deletionOptions } from "../../../confirm.ts";
import { changeOptions, nodeOptions, vmArgument } from "../../../node-options.ts";
import { waitForAnswer } from "../../../wait.ts";

const snapshotArgument = { description: "Name of the snapshot." } as const;

export const vmSnapshotCreate = defineCommand({
  summary: "Saves the disks of a VM as they are now.",
  description:
    "A snapshot has all disks of the VM at one moment, but not its memory. It is made within seconds, and only takes space for what the guest changes later. The VM may run. If it has Blixard's agent or QEMU's, its file systems are complete in the snapshot; otherwise, they are as after a power failure. Snapshots move with the VM, and are deleted with it. If the VM gets a new root disk or a volume is detached, they keep the other disks.",
  arguments: {
    vm: vmArgument,
    name: { description: "Name of the snapshot: lower-case letters, digits, '-', '_' and '.'." },
  },
  options: changeOptions,
  examples: { "Save the disks of web": "blixard vm snapshot create web before-upgrade" },
  async run(context, { vm, name }, { operationId = context.io.randomHex(16) }) {
    const vms = context.node.client(VmService);
    const response = await waitForAnswer(context, `snapshot ${name}`, (call) =>
      vms.createVmSnapshot({ vm, name, operationId }, call),
    );
    await context.printer.outcome(CreateVmSnapshotResponseSchema, response, `${vm} has a new snapshot, ${name}`);
  },
});

export const vmSnapshotList = defineCommand({
  summary: "Lists the snapshots of a VM.",
  arguments: { vm: vmArgument },
  options: nodeOptions,
  examples: { "List the snapshots of web": "blixard vm snapshot list web" },
  readOnly: true,
  run: async ({ node, io, printer }, { vm }) => {
    const response = await node.client(VmService).listVmSnapshots({ vm });
    await printer.list(ListVmSnapshotsResponseSchema, response, {
      rows: response.snapshots,
      columns: [
        { title: "NAME", value: ({ name }) => name },
        { title: "DISKS", value: snapshotDisksText },
        { title: "GUEST", value: snapshotGuestText },
        { title: "AGE", align: "right", value: ({ createTime }) => ageText(createTime, io.now()) },
      ],
      whenEmpty: `${vm} has no snapshots. \`blixard vm snapshot create ${vm} NAME\` creates one.`,
    });
  },
});

export const vmSnapshotRestore = defineCommand({
  summary: "Brings the disks of a VM back to a snapshot.",
  description:
    "The VM must be stopped. What was written to its disks since the snapshot is lost, unless another snapshot has it. Disks that the VM did not have then, a root disk that was replaced since, and its settings stay as they are. All snapshots remain. On a terminal, the command asks first.",
  arguments: { vm: vmArgument, name: snapshotArgument },
  options: { yes: deletionOptions.yes, ...changeOptions },
  examples: {
    "Go back to the disks of before-upgrade":
      "blixard vm stop web --wait && blixard vm snapshot restore web before-upgrade && blixard vm start web",
  },
  async run(context, { vm, name }, { yes, operationId = context.io.randomHex(16) }) {
    if (!yes && context.io.stdin.isTerminal) {
      const loss = `What was written to the disks and volumes of ${vm} after ${name} is lost, unless another snapshot has it.`;
      await confirm(context, loss, false);
    }
    const vms = context.node.client(VmService);
    const response = await waitForAnswer(context, `snapshot ${name}`, (call) =>
      vms.restoreVmSnapshot({ vm, name, operationId }, call),
    );
    const lines = snapshotRestoredLines(vm, name, response.snapshot);
    await context.printer.outcome(RestoreVmSnapshotResponseSchema, response, ...lines);
  },
});

export const vmSnapshotDelete = defineCommand({
  summary: "Deletes a snapshot.",
  description: "The disks of the VM and its other snapshots do not change. The VM may run.",
  arguments: { vm: vmArgument, name: snapshotArgument },
  options: changeOptions,
  examples: { "Delete a snapshot": "blixard vm snapshot delete web before-upgrade" },
  async run(context, { vm, name }, { operationId = context.io.randomHex(16) }) {
    const vms = context.node.client(VmService);
    const response = await waitForAnswer(context, `snapshot ${name}`, (call) =>
      vms.deleteVmSnapshot({ vm, name, operationId }, call),
    );
    await context.printer.outcome(DeleteVmSnapshotResponseSchema, response, `snapshot ${name} of ${vm} is deleted`);
  },
});
