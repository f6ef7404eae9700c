/** `blixard vm snapshot create` */
import { CreateVmSnapshotResponseSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand } from "../../../command.ts";
import { changeSnapshot, snapshotOptions } from "./snapshot-operation.ts";
import { vmArgument } from "../vm-operation.ts";

export const vmSnapshotCreate = defineCommand({
  description:
    "A snapshot has all disks of the VM at one moment, but not its memory. It is made within seconds, and only takes space for what the guest changes later. The VM may run. If it has Blixard's agent or QEMU's, its file systems are complete in the snapshot; otherwise, they are as after a power failure. Snapshots move with the VM, and are deleted with it. If the VM gets a new root disk or a volume is detached, they keep the other disks.",
  arguments: {
    vm: vmArgument,
    name: { description: "Name of the snapshot: lower-case letters, digits, '-', '_' and '.'." },
  },
  options: { ...snapshotOptions },
  examples: [{ command: "blixard vm snapshot create web before-upgrade", explanation: "Save the disks of web" }],
  run: async (context, { vm, name }, { operationId }) =>
    changeSnapshot(context, {
      ...{ vm, name, operationId },
      schema: CreateVmSnapshotResponseSchema,
      call: (vms, request, options) => vms.createVmSnapshot(request, options),
      lines: () => [`${vm} has a new snapshot, ${name}`],
    }),
});
