/** `blixard explain vm` */
import { ExplainService, ExplainVmResponseSchema } from "#gen/api/blixard/v1/explain_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { vmArgument } from "../vm/vm-operation.ts";
import { timelineLines } from "../../output/timeline.ts";

export const explainVm = defineCommand({
  description:
    "Shows who asked for what, where the VM was placed and which nodes did not take it, how its guest ended, and what happened to its nodes. Oldest first.",
  arguments: { vm: vmArgument },
  options: nodeOptions,
  examples: [
    { command: "blixard explain vm web", explanation: "Why is it on that node? Why was it restarted last night?" },
  ],
  readOnly: true,
  run: async ({ node, printer, signal }, { vm }) => {
    const explain = await node.client(ExplainService);
    const response = await explain.explainVm({ vm }, { signal });
    await printer.message(ExplainVmResponseSchema, response, (layout) => timelineLines(response, layout));
  },
});
