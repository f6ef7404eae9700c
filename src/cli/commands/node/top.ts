/** `blixard node top` */
import { ListNodeUsageResponseSchema, type NodeUsage, UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { bytesText } from "#view/usage-texts.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { type Column, renderTable } from "../../output/table.ts";
import { showTop, topOptions, topRequest, usageColumns } from "../../output/top-view.ts";

const columns: readonly Column<NodeUsage>[] = [
  { title: "NODE", value: ({ nodeId }) => nodeId },
  { title: "VMS", align: "right", value: ({ runningVms }) => String(runningVms) },
  { title: "CPUS", align: "right", value: ({ cpus }) => String(cpus) },
  ...usageColumns<NodeUsage>([
    { title: "MEMORY", align: "right", value: ({ usage }) => bytesText(usage?.memoryBytes) },
    { title: "OF", align: "right", value: ({ memoryLimitBytes }) => bytesText(memoryLimitBytes) },
  ]),
];

export const nodeTop = defineCommand({
  description:
    "It shows what is used; `blixard node list` shows what is reserved. CPU, LOAD and MEMORY are those of the whole host, and 100% is one CPU. The other figures are those of its VMs together, as in `blixard vm top`.",
  options: { ...topOptions, ...nodeOptions },
  examples: [{ command: "blixard node top --sort wait", explanation: "Show where VMs wait longest for a CPU" }],
  readOnly: true,
  run: async (context, _arguments, options) => {
    const { node, printer } = context;
    const usage = await node.client(UsageService);
    await showTop(context, options.watch, async () => {
      const response = await usage.listNodeUsage(topRequest(options), { signal: context.signal });
      const lines = (): readonly string[] => renderTable(columns, response.nodes, printer.layout);
      const print = () => printer[options.watch ? "streamed" : "message"](ListNodeUsageResponseSchema, response, lines);
      return { ...response, shown: response.nodes.length, print };
    });
  },
});
