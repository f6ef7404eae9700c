/** `blixard node list` */
import { ListNodesResponseSchema, NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { nodeTable } from "./node-view.ts";

export const nodeList = defineCommand({
  description:
    "VCPUS, MEMORY and DISK show what is allocated to VMs and what is available in total. A stopped VM keeps its resources until it is deleted; `blixard vm list --state stopped` lists these VMs. RTT is the time of a call from the answering server to the node and back, CLOCK how far the node's clock is ahead of the others.",
  options: nodeOptions,
  examples: [{ command: "blixard node list", explanation: "List all nodes and their free resources" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }) => {
    const nodes = await node.client(NodeService);
    const response = await nodes.listNodes({}, { signal });
    await printer.message(ListNodesResponseSchema, response, (layout) => nodeTable(response.nodes, io.now(), layout));
  },
});
