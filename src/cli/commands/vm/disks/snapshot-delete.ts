/** `blixard vm snapshot delete` */
import { DeleteVmSnapshotResponseSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand } from "../../../command.ts";
import { changeSnapshot, snapshotArgument, snapshotOptions } from "./snapshot-operation.ts";
import { vmArgument } from "../vm-operation.ts";

export const vmSnapshotDelete = defineCommand({
  description: "The disks of the VM and its other snapshots do not change. The VM may run.",
  arguments: { vm: vmArgument, name: snapshotArgument },
  options: { ...snapshotOptions },
  examples: [{ command: "blixard vm snapshot delete web before-upgrade", explanation: "Delete a snapshot" }],
  run: async (context, { vm, name }, { operationId }) =>
    changeSnapshot(context, {
      ...{ vm, name, operationId },
      schema: DeleteVmSnapshotResponseSchema,
      call: (vms, request, options) => vms.deleteVmSnapshot(request, options),
      lines: () => [`snapshot ${name} of ${vm} is deleted`],
    }),
});
