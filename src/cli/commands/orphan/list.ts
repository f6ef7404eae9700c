/** `blixard orphan list` */
import { ListOrphansResponseSchema, type Orphan, OrphanService } from "#gen/api/blixard/v1/orphan_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { DEFAULT_PROJECT, projectOrDefault } from "#model/project.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { renderTable, type TableLayout, withProjectColumn } from "../../output/table.ts";
import { stateName } from "#view/vm-texts.ts";
import { listAllOrphans } from "./orphan-pages.ts";

export const orphanList = defineCommand({
  description:
    "An orphan is a VM that a node has but the cluster has no record of, for example after the store was restored from a backup. Its guest keeps running and its disks are kept until you adopt or delete it.",
  arguments: {},
  options: { ...nodeOptions },
  examples: [{ command: "blixard orphan list", explanation: "List orphans on all nodes" }],
  readOnly: true,
  run: async ({ node, printer, signal }, _arguments, { project }) => {
    const all = await listAllOrphans(await node.client(OrphanService), project, signal);
    await printer.message(ListOrphansResponseSchema, all, (layout) => orphanTable(all.orphans, layout));
  },
});

function orphanTable(orphans: readonly Orphan[], layout: TableLayout): readonly string[] {
  if (orphans.length === 0) return ["There are no orphans: the cluster has a record of every VM on its nodes."];
  return renderTable(
    withProjectColumn<Orphan>(
      [
        { title: "NAME", value: (orphan) => orphan.name || "(unknown)" },
        { title: "ID", value: (orphan) => orphan.vmId },
        { title: "STATE", value: (orphan) => stateName(orphan.status?.state) },
        { title: "NODE", value: (orphan) => orphan.nodeId },
        { title: "IMAGE", value: (orphan) => orphan.spec?.image ?? "" },
        { title: "DISKS", align: "right", value: (orphan) => approximateSize(Number(orphan.diskBytes)) },
      ],
      orphans.some(({ project }) => projectOrDefault(project) !== DEFAULT_PROJECT),
    ),
    orphans,
    layout,
  );
}
