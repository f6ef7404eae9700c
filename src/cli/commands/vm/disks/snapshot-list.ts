/** `blixard vm snapshot list` */
import { ListVmSnapshotsResponseSchema, type VmSnapshot, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { snapshotDisksText, snapshotGuestText } from "#view/image-texts.ts";
import { ageText } from "#view/time.ts";
import { defineCommand } from "../../../command.ts";
import { nodeOptions } from "../../../node-options.ts";
import { renderTable, type TableLayout } from "../../../output/table.ts";
import { vmArgument } from "../vm-operation.ts";

export const vmSnapshotList = defineCommand({
  arguments: { vm: vmArgument },
  options: { ...nodeOptions },
  examples: [{ command: "blixard vm snapshot list web", explanation: "List the snapshots of web" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }, { vm }) => {
    const vms = await node.client(VmService);
    const response = await vms.listVmSnapshots({ vm }, { signal });
    await printer.message(ListVmSnapshotsResponseSchema, response, (layout) =>
      response.snapshots.length === 0
        ? [`${vm} has no snapshots. \`blixard vm snapshot create ${vm} NAME\` creates one.`]
        : snapshotTable(response.snapshots, io.now(), layout),
    );
  },
});

function snapshotTable(snapshots: readonly VmSnapshot[], nowMs: number, layout: TableLayout): readonly string[] {
  return renderTable(
    [
      { title: "NAME", value: ({ name }) => name },
      { title: "DISKS", value: snapshotDisksText },
      { title: "GUEST", value: snapshotGuestText },
      { title: "AGE", align: "right", value: ({ createTime }) => ageText(createTime, nowMs) },
    ],
    snapshots,
    layout,
  );
}
