/** `blixard cluster status` */
import {
  ClusterService,
  type ControlLoop,
  type GetClusterStatusResponse,
  GetClusterStatusResponseSchema,
} from "#gen/api/blixard/v1/cluster_pb.ts";
import { defineCommand } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { renderProperties, renderTable, type TableLayout } from "../../output/table.ts";
import { printable } from "../../output/text.ts";
import { memberTable } from "./member-table.ts";
import { changesText, leaderText, removedServersText, toleranceText } from "#view/cluster-texts.ts";
import { ageText, shortDuration, timestampMs } from "#view/time.ts";

export const clusterStatus = defineCommand({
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
