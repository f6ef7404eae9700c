/** `blixard cluster members` */
import { ClusterService, GetClusterStatusResponseSchema } from "#gen/api/blixard/v1/cluster_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { memberTable } from "./member-table.ts";

export const clusterMembers = defineCommand({
  description:
    "Every server runs one consensus member. The status of this node's member is current; the last column shows the age of the other members' reports.",
  options: nodeOptions,
  examples: [{ command: "blixard cluster members", explanation: "See which servers vote, and their health" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }) => {
    const cluster = await node.client(ClusterService);
    const response = await cluster.getClusterStatus({}, { signal });
    if (response.storeError !== "") throw new BlixardError("STORE_UNAVAILABLE", response.storeError);
    await printer.message(GetClusterStatusResponseSchema, response, (layout) =>
      memberTable(response.members, io.now(), layout),
    );
  },
});
