/** `blixard cluster remove`, `readmit`, `members` and `status` */
import {
  type ClusterMember,
  ClusterService,
  type ControlLoop,
  type GetClusterStatusResponse,
  GetClusterStatusResponseSchema,
  ReadmitServerResponseSchema,
  RemoveServerResponseSchema,
} from "#gen/api/blixard/v1/cluster_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import {
  changesText,
  leaderText,
  memberHealth,
  memberName,
  memberRole,
  removedServersText,
  toleranceText,
} from "#view/cluster-texts.ts";
import { ageText, shortDuration, timestampMs } from "#view/time.ts";
import { defineCommand } from "../../command.ts";
import { changeOptions, nodeArgument, nodeOptions } from "../../node-options.ts";
import { renderProperties, renderTable, type TableLayout } from "../../output/table.ts";
import { printable } from "../../output/text.ts";

export const clusterRemove = defineCommand({
  summary: "Removes a node from the consensus.",
  description:
    "The node stops voting on the cluster's state, and another node that can be a server replaces it. Without such a node, the cluster tolerates fewer losses. Its VMs keep running. A node that is not a server never becomes one after this command. The command is refused when the cluster would lose its quorum or its only server. `blixard cluster readmit` undoes it.",
  arguments: { node: nodeArgument },
  options: changeOptions,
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
  summary: "Allows a removed node to be a server again.",
  arguments: { node: nodeArgument },
  options: changeOptions,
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

export const clusterMembers = defineCommand({
  summary: "Shows the consensus members and their health.",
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

export const clusterStatus = defineCommand({
  summary: "Shows the cluster's nodes and its leader.",
  description:
    "The last table shows the control loops of the leader: when each ran last, how long it took, what it did, and how it failed last.",
  options: nodeOptions,
  examples: [{ command: "blixard cluster status", explanation: "Show nodes, the leader and the store's health" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }) => {
    const cluster = await node.client(ClusterService);
    const response = await cluster.getClusterStatus({}, { signal });
    await printer.message(GetClusterStatusResponseSchema, response, (layout) =>
      statusLines(response, io.now(), layout),
    );
  },
});

function statusLines(status: GetClusterStatusResponse, nowMs: number, layout: TableLayout): readonly string[] {
  const properties: readonly (readonly [string, string])[] = [
    ["Cluster", status.name],
    ["Id", status.clusterId],
    ["Leader", leaderText(status)],
    ["Store", `${status.storeKind} etcd ${status.storeVersion}`.trim()],
    ["Tolerates", toleranceText(status)],
  ];
  const members = memberTable(status.members, nowMs, layout);
  const loops = renderTable<ControlLoop>(
    [
      { title: "LOOP", value: ({ name }) => name },
      { title: "LAST PASS", value: ({ startTime }) => ageText(startTime, nowMs) },
      { title: "TOOK", align: "right", value: ({ duration }) => shortDuration(timestampMs(duration) ?? 0) },
      { title: "DID", value: ({ changes }) => changesText(changes) },
      {
        title: "LAST ERROR",
        value: ({ lastError }) =>
          lastError === undefined ? "" : `${ageText(lastError.time, nowMs)} ago: ${lastError.message}`,
      },
    ],
    status.controlLoops,
    layout,
  );
  return [
    ...renderProperties(properties, layout),
    ...(status.members.length === 0 ? [] : ["", ...members]),
    ...(status.controlLoops.length === 0 ? [] : ["", ...loops]),
    ...(status.removedServers.length === 0 ? [] : ["", printable(removedServersText(status.removedServers))]),
  ];
}

export function memberTable(members: readonly ClusterMember[], nowMs: number, layout: TableLayout): readonly string[] {
  return renderTable<ClusterMember>(
    [
      { title: "SERVER", value: memberName },
      { title: "ROLE", value: memberRole },
      {
        title: "HEALTH",
        value: memberHealth,
        style: ({ healthy }) => (healthy ? "green" : "red"),
      },
      { title: "VERSION", value: ({ version }) => version },
      { title: "TERM", align: "right", value: (member) => known(member, String(member.raftTerm)) },
      { title: "INDEX", align: "right", value: (member) => known(member, String(member.raftIndex)) },
      {
        title: "DATABASE",
        align: "right",
        value: (member) => known(member, approximateSize(Number(member.databaseSizeBytes))),
      },
      { title: "REPORTED", value: ({ reportTime }) => ageText(reportTime, nowMs) },
    ],
    members,
    layout,
  );
}

/** A member that never reported has no values. */
function known({ reportTime }: ClusterMember, text: string): string {
  return reportTime === undefined ? "" : text;
}
