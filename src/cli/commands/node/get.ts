/** `blixard node get` */
import { GetNodeResponseSchema, NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { nodeArgument } from "./node-argument.ts";
import { nodeDetails } from "./node-view.ts";

export const nodeGet = defineCommand({
  description:
    "Also lists the background tasks that are failing, and the processor models that the node can give to guests, the best first. With `-o json`, it shows the features of its processor, and what it lacks for other models.",
  arguments: { node: nodeArgument },
  options: nodeOptions,
  examples: [{ command: "blixard node get node-1", explanation: "Show a node and the values for `--cpu`" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }, { node: nodeId }) => {
    const nodes = await node.client(NodeService);
    const response = await nodes.getNode({ node: nodeId }, { signal });
    await printer.message(GetNodeResponseSchema, response, (layout) =>
      response.node === undefined ? [] : nodeDetails(response.node, response, io.now(), layout),
    );
  },
});
