/** `blixard node remove` */
import { NodeService, RemoveNodeResponseSchema } from "#gen/api/blixard/v1/node_pb.ts";
import { removedServersText } from "#view/cluster-texts.ts";
import { defineCommand, flag } from "../../command.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { nodeArgument } from "./node-argument.ts";

export const nodeRemove = defineCommand({
  description:
    "Use this for a node that is down for good. VMs that may start elsewhere do so. VMs with persistent disks on the node stay in the state `lost`, and continue if the node returns after all. Nothing on the machine is deleted. The cluster removes its record of the node when no VM is left there. A node that is or was a server keeps the keys of the certificate authorities: see `blixard cluster replace-authorities`.",
  arguments: { node: nodeArgument },
  options: {
    force: flag(
      "Remove the node even if it has VMs, or disks that they may need. Make sure that the machine is off: otherwise its VMs can run twice.",
      { short: "f" },
    ),
    revoke: flag(
      "Remove the node even if it still answers, as a stolen machine does. It loses its access at once, and the command waits until its lease has expired.",
    ),
    operationId: operationIdOption,
    ...nodeOptions,
  },
  examples: [
    { command: "blixard node remove node-3", explanation: "Remove a node that was drained and switched off" },
    { command: "blixard node remove node-3 --force", explanation: "Remove a node whose machine is destroyed" },
  ],
  run: async ({ node: connection, printer, signal }, { node }, { force, revoke, operationId = "" }) => {
    const nodes = await connection.client(NodeService);
    const response = await nodes.removeNode({ node, operationId, force, revoke }, { signal });
    await printer.message(RemoveNodeResponseSchema, response, () => [
      printable(`${node} is being removed: the cluster forgets it when no VM is left there`),
      ...(response.wasServer ? [printable(removedServersText([node]))] : []),
    ]);
  },
});
