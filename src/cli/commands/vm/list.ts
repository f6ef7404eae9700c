/** `blixard vm list` */
import { pagesOf } from "../../client/node-connection.ts";
import { create, equals } from "@bufbuild/protobuf";
import { ListVmsResponseSchema, VmFilterSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand, flag } from "../../command.ts";
import { allProjectsOption, nodeOptions } from "../../node-options.ts";
import { withProjectColumn } from "../../output/table.ts";
import { printable } from "../../output/text.ts";
import { createFilter, filterOptions } from "./vm-filter.ts";
import { vmColumns } from "./vm-view.ts";

export const vmList = defineCommand({
  description: "With -o json, the command prints all VMs as one ListVmsResponse.",
  options: {
    ...filterOptions,
    allProjects: allProjectsOption,
    quiet: flag("Print only the names, one per line. With --all-projects, print IDs, because names are not unique.", {
      short: "q",
    }),
    ...nodeOptions,
  },
  examples: [
    { command: "blixard vm list", explanation: "List all VMs" },
    { command: "blixard vm list --label tier=web --state failed", explanation: "List failed VMs with a label" },
    { command: "blixard vm stop $(blixard vm list --quiet --node node-1)", explanation: "Stop all VMs of a node" },
  ],
  readOnly: true,
  run: async ({ node, io, printer, signal }, _arguments, options) => {
    const vms = await node.client(VmService);
    const all = create(ListVmsResponseSchema);
    const { allProjects } = options;
    const filter = createFilter(options);
    for await (const page of pagesOf((pageToken) => vms.listVms({ filter, allProjects, pageToken }, { signal }))) {
      all.vms.push(...page.vms);
      all.orphanCount = page.orphanCount;
    }
    if (options.quiet) {
      await printer.lines(all.vms.map(({ id, name }) => printable(allProjects ? id : name)));
      return;
    }
    await printer.list(ListVmsResponseSchema, all, {
      rows: all.vms,
      columns: withProjectColumn(vmColumns(io.now()), allProjects),
      whenEmpty: equals(VmFilterSchema, filter, create(VmFilterSchema)) ? "There are no VMs." : "No VM matches.",
    });
    if (all.vms.length === 0 && !allProjects) {
      const elsewhere = await vms.listVms({ filter, allProjects: true, pageSize: 1 }, { signal });
      if (elsewhere.vms.length > 0)
        await io.stderr.write("Other projects have some: add --project or --all-projects.\n");
    }
    if (all.orphanCount > 0) {
      await io.stderr.write(
        `${all.orphanCount} more on the nodes without a record in the cluster: see \`blixard trash list -A\`\n`,
      );
    }
  },
});
