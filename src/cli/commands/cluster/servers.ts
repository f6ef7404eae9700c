/** `blixard cluster remove`, `readmit`, `members`, `status` and `update` */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import {
  type ClusterMember,
  ClusterService,
  type GetClusterStatusResponse,
  GetClusterStatusResponseSchema,
  ReadmitServerResponseSchema,
  RemoveServerResponseSchema,
  UpdateClusterResponseSchema,
} from "#gen/api/blixard/v1/cluster_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize, formatDuration } from "#base/quantity.ts";
import {
  changesText,
  etcdProblemTexts,
  leaderText,
  memberHealth,
  memberName,
  memberRole,
  removedServersText,
  toleranceText,
} from "#view/cluster-texts.ts";
import type { Property } from "#view/property.ts";
import { ageText, shortDuration, timestampMs } from "#view/time.ts";
import { defineCommand, option } from "../../command.ts";
import { changeOptions, nodeArgument, nodeOptions } from "../../node-options.ts";
import { type Column, renderProperties, renderTable, tableBelow, type TableLayout } from "../../output/table.ts";
import { printable } from "../../output/text.ts";
import { usageError } from "../../usage-error.ts";
import { durationMs } from "../../values.ts";

export const clusterUpdate = defineCommand({
  summary: "Changes the settings of the cluster.",
  description:
    "With a failover delay, a short outage of the network moves no VM, and a real failure takes that much longer to repair. The delay of a VM or a group takes precedence. A change applies at once, also to a node that is silent already.",
  options: {
    failoverDelay: option(
      "DURATION|none",
      "Time for which the cluster waits for a silent node, before it starts or replaces its VMs on others, from 1s to 1h.",
      (text) => (text === "none" ? 0 : durationMs(text)),
    ),
    ...changeOptions,
  },
  examples: {
    "Move no VM while a switch restarts": "blixard cluster update --failover-delay 90s",
    "Fail over as soon as possible again": "blixard cluster update --failover-delay none",
  },
  run: async ({ node, printer }, _arguments, { failoverDelay, operationId = "" }) => {
    const delayMs = failoverDelay ?? usageError("there is nothing to change; give --failover-delay");
    const request = { failoverDelay: durationFromMs(delayMs), operationId };
    const response = await node.client(ClusterService).updateCluster(request);
    await printer.outcome(UpdateClusterResponseSchema, response, `the failover delay is ${delayText(delayMs)} now`);
  },
});

function delayText(delayMs = 0): string {
  return delayMs === 0 ? "none" : formatDuration(delayMs);
}

export const clusterRemove = defineCommand({
  summary: "Removes a node from the consensus.",
  description:
    "The node stops voting on the cluster's state, and another node that can be a server replaces it. Without such a node, the cluster tolerates fewer losses. Its VMs keep running. A node that is not a server never becomes one after this command. The command is refused when the cluster would lose its quorum or its only server. `blixard cluster readmit` undoes it.",
  arguments: { node: nodeArgument },
  options: changeOptions,
  examples: { "Prepare to retire its machine": "blixard cluster remove node-2" },
  run: async ({ node: connection, printer }, { node }, { operationId = "" }) => {
    const response = await connection.client(ClusterService).removeServer({ node, operationId });
    const outcome = `${node} is leaving the consensus; \`blixard cluster status\` shows how many losses the cluster tolerates without it`;
    await printer.outcome(RemoveServerResponseSchema, response, outcome);
  },
});

export const clusterReadmit = defineCommand({
  summary: "Allows a removed node to be a server again.",
  arguments: { node: nodeArgument },
  options: changeOptions,
  examples: { "Undo `cluster remove node-2`": "blixard cluster readmit node-2" },
  run: async ({ node: connection, printer }, { node }, { operationId = "" }) => {
    const response = await connection.client(ClusterService).readmitServer({ node, operationId });
    const outcome = `${node} may become a server again when one is needed`;
    await printer.outcome(ReadmitServerResponseSchema, response, outcome);
  },
});

export const clusterMembers = defineCommand({
  summary: "Shows the consensus members and their health.",
  description:
    "Every server runs one consensus member. The status of this node's member is current; the last column shows the age of the other members' reports.",
  options: nodeOptions,
  examples: { "See which servers vote, and their health": "blixard cluster members" },
  readOnly: true,
  run: async ({ node, io, printer }) => {
    const response = await node.client(ClusterService).getClusterStatus({});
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
  examples: { "Show nodes, the leader and the store's health": "blixard cluster status" },
  readOnly: true,
  run: async ({ node, io, printer }) => {
    const response = await node.client(ClusterService).getClusterStatus({});
    await printer.message(GetClusterStatusResponseSchema, response, (layout) =>
      statusLines(response, io.now(), layout),
    );
  },
});

function statusLines(status: GetClusterStatusResponse, nowMs: number, layout: TableLayout): readonly string[] {
  const properties: readonly Property[] = [
    ["Cluster", status.name],
    ["Id", status.clusterId],
    ["Leader", leaderText(status)],
    ["Store", `${status.storeKind} etcd ${status.storeVersion}`.trim()],
    ["Tolerates", toleranceText(status)],
    ["Failover delay", status.failoverDelay === undefined ? "" : delayText(timestampMs(status.failoverDelay))],
  ];
  const members = memberTable(status.members, nowMs, layout);
  const loops = tableBelow(status.controlLoops, layout, [
    { title: "LOOP", value: ({ name }) => name },
    { title: "LAST PASS", value: ({ startTime }) => ageText(startTime, nowMs) },
    { title: "TOOK", align: "right", value: ({ duration }) => shortDuration(timestampMs(duration) ?? 0) },
    { title: "DID", value: ({ changes }) => changesText(changes) },
    {
      title: "LAST ERROR",
      value: ({ lastError }) =>
        lastError === undefined ? "" : `${ageText(lastError.time, nowMs)} ago: ${lastError.message}`,
    },
  ]);
  return [
    ...renderProperties(properties, layout),
    ...(status.members.length === 0 ? [] : ["", ...members]),
    ...loops,
    ...etcdProblemTexts(status).flatMap(({ title, reason }) => ["", printable(`${title}: ${reason}`)]),
    ...(status.removedServers.length === 0 ? [] : ["", printable(removedServersText(status.removedServers))]),
  ];
}

function memberTable(members: readonly ClusterMember[], nowMs: number, layout: TableLayout): readonly string[] {
  return renderTable(members, layout, [
    { title: "SERVER", value: memberName },
    { title: "ROLE", value: memberRole },
    { title: "HEALTH", value: memberHealth, style: ({ healthy }) => (healthy ? "green" : "red") },
    { title: "VERSION", value: ({ version }) => version },
    reported("TERM", (member) => String(member.raftTerm)),
    reported("INDEX", (member) => String(member.raftIndex)),
    reported("DATABASE", (member) => approximateSize(member.databaseSizeBytes)),
    { title: "REPORTED", value: ({ reportTime }) => ageText(reportTime, nowMs) },
  ]);
}

/** A member that never reported has no values. */
function reported(title: string, text: (member: ClusterMember) => string): Column<ClusterMember> {
  return { title, align: "right", value: (member) => (member.reportTime === undefined ? "" : text(member)) };
}
