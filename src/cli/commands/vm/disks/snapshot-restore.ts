/** `blixard vm snapshot restore` */
import { RestoreVmSnapshotResponseSchema, type VmSnapshot } from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand } from "../../../command.ts";
import { confirm, deletionOptions } from "../../../confirm.ts";
import { changeSnapshot, snapshotArgument, snapshotOptions } from "./snapshot-operation.ts";
import { vmArgument } from "../vm-operation.ts";

export const vmSnapshotRestore = defineCommand({
  description:
    "The VM must be stopped. What was written to its disks since the snapshot is lost, unless another snapshot has it. Disks that the VM did not have then, a root disk that was replaced since, and its settings stay as they are. All snapshots remain. On a terminal, the command asks first.",
  arguments: { vm: vmArgument, name: snapshotArgument },
  options: { yes: deletionOptions.yes, ...snapshotOptions },
  examples: [
    {
      command: "blixard vm stop web --wait && blixard vm snapshot restore web before-upgrade && blixard vm start web",
      explanation: "Go back to the disks of before-upgrade",
    },
  ],
  async run(context, { vm, name }, { yes, operationId }) {
    if (!yes && context.io.stdin.isTerminal) {
      const loss = `What was written to the disks and volumes of ${vm} after ${name} is lost, unless another snapshot has it.`;
      await confirm(context, loss, false);
    }
    await changeSnapshot(context, {
      ...{ vm, name, operationId },
      schema: RestoreVmSnapshotResponseSchema,
      call: (vms, request, options) => vms.restoreVmSnapshot(request, options),
      lines: ({ snapshot }) => restoredLines(vm, name, snapshot),
    });
  },
});

function restoredLines(vm: string, name: string, snapshot: VmSnapshot | undefined): readonly string[] {
  const { disks = [], missingDisks = [], image = "" } = snapshot ?? {};
  if (missingDisks.length === 0) return [`the disks of ${vm} are as in ${name}`];
  const explain = (disk: string): string =>
    disk === "root"
      ? `Its root disk is newer than the snapshot, and stays as it is. To go back to the image, too: blixard vm update ${vm} --image ${image}`
      : `Volume ${disk} was detached after the snapshot, and stays as it is.`;
  return [`these disks of ${vm} are as in ${name}: ${disks.join(", ")}`, ...missingDisks.map(explain)];
}
