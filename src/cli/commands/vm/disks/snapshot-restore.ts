/** `blixard vm snapshot restore` */
import { RestoreVmSnapshotResponseSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand } from "../../../command.ts";
import { changeSnapshot, snapshotArgument, snapshotOptions } from "./snapshot-operation.ts";
import { vmArgument } from "../vm-operation.ts";

export const vmSnapshotRestore = defineCommand({
  description:
    "The VM must be stopped. What was written to its disks since the snapshot is lost, unless another snapshot has it. Disks that the VM did not have then, and its settings, stay as they are. All snapshots remain.",
  arguments: { vm: vmArgument, name: snapshotArgument },
  options: { ...snapshotOptions },
  examples: [
    {
      command: "blixard vm stop web --wait && blixard vm snapshot restore web before-upgrade && blixard vm start web",
      explanation: "Go back to the disks of before-upgrade",
    },
  ],
  run: async (context, { vm, name }, { operationId }) =>
    changeSnapshot(context, {
      ...{ vm, name, operationId },
      schema: RestoreVmSnapshotResponseSchema,
      call: (vms, request, options) => vms.restoreVmSnapshot(request, options),
      sentence: `the disks of ${vm} are as in ${name}`,
    }),
});
