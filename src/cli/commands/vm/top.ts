/** `blixard vm top` */
import { ListVmUsageResponseSchema, UsageService, type VmUsage } from "#gen/api/blixard/v1/usage_pb.ts";
import { bytesText } from "#view/usage-texts.ts";
import { anyText, defineCommand, option } from "../../command.ts";
import { allProjectsOption, nodeOptions } from "../../node-options.ts";
import { type Column, renderTable, withProjectColumn } from "../../output/table.ts";
import { showTop, topOptions, topRequest, usageColumns } from "../../output/top-view.ts";

const columns: readonly Column<VmUsage>[] = [
  { title: "NAME", value: ({ name }) => name },
  { title: "NODE", value: ({ nodeId }) => nodeId },
  ...usageColumns<VmUsage>([
    { title: "MEMORY", align: "right", value: ({ usage }) => bytesText(usage?.memoryBytes) },
    { title: "IN GUEST", align: "right", value: ({ usage }) => bytesText(usage?.guestMemoryBytes) },
  ]),
];

export const vmTop = defineCommand({
  description:
    "The figures are averages over the last 10 seconds. For CPU, 100% is one CPU of the host. WAIT is the time in which the VM waited for one, and THROTTLED the time in which its --cpu-limit held it back. MEMORY is what it takes of the host; LOAD and IN GUEST come from the guest's agent. READ, WRITE and LATENCY are those of its disks.",
  options: {
    ...topOptions,
    node: option("NODE", "Show only the VMs on this node.", anyText, { complete: "node" }),
    allProjects: allProjectsOption,
    ...nodeOptions,
  },
  examples: [
    { command: "blixard vm top", explanation: "Show the VMs that use the most CPU time" },
    { command: "blixard vm top --node node-1 --sort disk --watch", explanation: "Follow the disk traffic on a node" },
  ],
  readOnly: true,
  run: async (context, _arguments, options) => {
    const { node, printer } = context;
    const usage = await node.client(UsageService);
    const { allProjects } = options;
    const request = { ...topRequest(options), nodeId: options.node ?? "", allProjects };
    await showTop(context, options.watch, async () => {
      const response = await usage.listVmUsage(request, { signal: context.signal });
      const lines = (): readonly string[] =>
        response.vms.length === 0
          ? ["No running VM has figures."]
          : renderTable(withProjectColumn(columns, allProjects), response.vms, printer.layout);
      const print = () => printer[options.watch ? "streamed" : "message"](ListVmUsageResponseSchema, response, lines);
      return { ...response, shown: response.vms.length, print };
    });
  },
});
