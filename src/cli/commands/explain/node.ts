/** `blixard explain node` */
import { ExplainNodeResponseSchema, ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { timelineLines } from "../../output/timeline.ts";
import { nodeArgument } from "../node/node-argument.ts";
import { switchOffLines } from "../node/node-view.ts";

export const explainNode = defineCommand({
  description:
    "Shows when the node was lost and returned, who cordoned or drained it, and which VMs left it. Oldest first. For a drained node, it also says whether its machine can be switched off.",
  arguments: { node: nodeArgument },
  options: nodeOptions,
  examples: [{ command: "blixard explain node node-2", explanation: "What happened to this machine?" }],
  readOnly: true,
  run: async ({ node: connection, printer, signal }, { node }) => {
    const explain = await connection.client(ExplainService);
    const response = await explain.explainNode({ node }, { signal });
    await printer.message(ExplainNodeResponseSchema, response, (layout) => [
      ...timelineLines(response, layout),
      ...(response.switchOff === undefined ? [] : ["", ...switchOffLines(response.nodeId, response.switchOff)]),
    ]);
  },
});
