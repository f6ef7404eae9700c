/** `blixard orphan adopt` */
import { create } from "@bufbuild/protobuf";
import {
  AdoptOrphanRequestSchema,
  AdoptOrphanResponseSchema,
  type ListOrphansResponse,
  OrphanService,
} from "#gen/api/blixard/v1/orphan_pb.ts";
import { anyText, defineCommand, flag, option } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { stateName } from "#view/vm-texts.ts";
import { listAllOrphans } from "./orphan-pages.ts";

export const orphanAdopt = defineCommand({
  description:
    "The VM keeps its ID, its disks and its running guest. A stopped VM stays stopped; start it with `blixard vm start`.",
  arguments: { vm: { description: "Name or ID of the orphan; `blixard orphan list` shows it.", optional: true } },
  options: {
    all: flag("Adopt every orphan whose specification is known."),
    name: option("NAME", "New name of the VM (default: its old name).", anyText),
    operationId: operationIdOption,
    ...nodeOptions,
  },
  examples: [
    { command: "blixard orphan adopt web", explanation: "Adopt one VM" },
    { command: "blixard orphan adopt --all", explanation: "Adopt all VMs after the store was replaced" },
  ],
  run: async ({ node, printer, signal }, { vm }, { all, name, project, operationId = "" }) => {
    if ((vm === undefined) !== all) usageError("name one orphan, or use --all");
    if (all && name !== undefined) usageError("--name cannot be combined with --all");
    if (all && operationId !== "") usageError("--operation-id cannot be combined with --all");
    const service = await node.client(OrphanService);
    const wanted = vm === undefined ? adoptable(await listAllOrphans(service, project, signal)) : [vm];
    if (wanted.length === 0 && printer.format === "table") await printer.lines(["There is no orphan to adopt."]);
    for (const reference of wanted) {
      const request = create(AdoptOrphanRequestSchema, { vm: reference, newName: name ?? "", operationId });
      const response = await service.adoptOrphan(request, { signal });
      const adopted = response.vm;
      await printer.message(AdoptOrphanResponseSchema, response, () => [
        printable(`${adopted?.name ?? reference} is adopted: ${stateName(adopted?.status?.state)}`),
      ]);
    }
  },
});

function adoptable({ orphans }: ListOrphansResponse): readonly string[] {
  return orphans.filter(({ spec }) => spec !== undefined).map(({ vmId }) => vmId);
}
