/** `blixard node cordon` and `blixard node uncordon` */
import { CordonNodeResponseSchema, NodeService, UncordonNodeResponseSchema } from "#gen/api/blixard/v1/node_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { nodeArgument } from "./node-argument.ts";

export const nodeCordon = defineCommand({
  description:
    "VMs that are on the node keep running. If the node is a server of the cluster's state, another node takes its place, if there is one.",
  arguments: { node: nodeArgument },
  options: { operationId: operationIdOption, ...nodeOptions },
  examples: [{ command: "blixard node cordon node-1", explanation: "Keep new VMs off a node" }],
  run: async ({ node: connection, printer, signal }, { node }, { operationId = "" }) => {
    const nodes = await connection.client(NodeService);
    const response = await nodes.cordonNode({ node, operationId }, { signal });
    await printer.outcome(CordonNodeResponseSchema, response, `${node} is cordoned: no new VM is placed there`);
  },
});

export const nodeUncordon = defineCommand({
  description: "Ends a cordon or a drain. The scheduler also considers the node for pending VMs again.",
  arguments: { node: nodeArgument },
  options: { operationId: operationIdOption, ...nodeOptions },
  examples: [{ command: "blixard node uncordon node-1", explanation: "Allow new VMs on a node" }],
  run: async ({ node: connection, printer, signal }, { node }, { operationId = "" }) => {
    const nodes = await connection.client(NodeService);
    const response = await nodes.uncordonNode({ node, operationId }, { signal });
    await printer.outcome(UncordonNodeResponseSchema, response, `${node} takes VMs again`);
  },
});
