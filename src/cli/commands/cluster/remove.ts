/** `blixard cluster remove` and `blixard cluster readmit` */
import {
  ClusterService,
  RemoveServerResponseSchema,
  ReadmitServerResponseSchema,
} from "#gen/api/blixard/v1/cluster_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { nodeArgument } from "../node/node-argument.ts";

export const clusterRemove = defineCommand({
  description:
    "The node stops voting on the cluster's state, and another node that can be a server replaces it. Without such a node, the cluster tolerates fewer losses. Its VMs keep running. A node that is not a server never becomes one after this command. The command is refused when the cluster would lose its quorum or its only server. `blixard cluster readmit` undoes it.",
  arguments: { node: nodeArgument },
  options: { operationId: operationIdOption, ...nodeOptions },
  examples: [{ command: "blixard cluster remove node-2", explanation: "Prepare to retire its machine" }],
  run: async ({ node: connection, printer, signal }, { node }, { operationId = "" }) => {
    const cluster = await connection.client(ClusterService);
    const response = await cluster.removeServer({ node, operationId }, { signal });
    await printer.outcome(
      RemoveServerResponseSchema,
      response,
      `${node} is leaving the consensus; \`blixard cluster status\` shows how many losses the cluster tolerates without it`,
    );
  },
});

export const clusterReadmit = defineCommand({
  arguments: { node: nodeArgument },
  options: { operationId: operationIdOption, ...nodeOptions },
  examples: [{ command: "blixard cluster readmit node-2", explanation: "Undo `cluster remove node-2`" }],
  run: async ({ node: connection, printer, signal }, { node }, { operationId = "" }) => {
    const cluster = await connection.client(ClusterService);
    const response = await cluster.readmitServer({ node, operationId }, { signal });
    await printer.outcome(
      ReadmitServerResponseSchema,
      response,
      `${node} may become a server again when one is needed`,
    );
  },
});
