/** `blixard network flows` and `blixard network check` */
import {
  ConnectionService,
  type Flow,
  type InspectNetworkResponse,
  InspectNetworkResponseSchema,
} from "#gen/api/blixard/v1/connection_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { flowPortText } from "#view/network-map.ts";
import { defineCommand, flag } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { nodeOptions } from "../../node-options.ts";
import { type Column, renderTable } from "../../output/table.ts";
import { printable } from "../../output/text.ts";
import { networkArgument } from "./network-argument.ts";

const flowColumns: readonly Column<Flow>[] = [
  { title: "FROM", value: ({ source }) => source },
  { title: "TO", value: ({ target }) => target },
  { title: "PORT", value: flowPortText },
  {
    title: "VERDICT",
    value: ({ refused }) => (refused ? "refused" : "allowed"),
    style: ({ refused }) => (refused ? "red" : undefined),
  },
  { title: "PACKETS", align: "right", value: ({ packets }) => String(packets) },
  { title: "BYTES", align: "right", value: ({ bytes }) => approximateSize(Number(bytes)) },
];

export const networkFlows = defineCommand({
  description: "Shows the last minutes, refused connections first. Packets and bytes are those towards the target.",
  arguments: { network: networkArgument },
  options: { refused: flag("Show only what was refused."), ...nodeOptions },
  examples: [{ command: "blixard network flows shop --refused", explanation: "Which rule is missing?" }],
  readOnly: true,
  async run(context, { network }, options) {
    const all = await inspect(context, network);
    const flows = all.flows.filter(({ refused }) => refused || !options.refused);
    await context.printer.message(InspectNetworkResponseSchema, { ...all, flows }, (layout) => [
      ...(flows.length > 0 ? renderTable(flowColumns, flows, layout) : ["There are no such flows."]),
      ...(all.truncated ? ["There are more flows than the nodes keep."] : []),
      ...withGap(problemLines(all)),
    ]);
  },
});

export const networkCheck = defineCommand({
  description:
    "Asks every node that needs the network what does not work there, such as a blocked port between nodes, a small MTU, or a published port that is taken. The exit code is 1 if there is a problem.",
  arguments: { network: networkArgument },
  options: nodeOptions,
  examples: [{ command: "blixard network check shop", explanation: "Does it work on all nodes?" }],
  readOnly: true,
  async run(context, { network }) {
    const response = await inspect(context, network);
    const { nodes } = response;
    const problems = problemLines(response);
    const columns: readonly Column<(typeof nodes)[number]>[] = [
      { title: "NODE", value: ({ nodeId }) => nodeId },
      { title: "STATE", value: (node) => (node.problems.length > 0 ? "has problems" : "works") },
      { title: "VMS", align: "right", value: ({ vmCount }) => String(vmCount) },
      { title: "FLOATING ADDRESSES", value: ({ floatingAddresses }) => floatingAddresses.join(" ") },
    ];
    await context.printer.message(InspectNetworkResponseSchema, response, (layout) =>
      nodes.length > 0
        ? [...renderTable(columns, nodes, layout), ...withGap(problems)]
        : ["No node needs this network yet."],
    );
    return problems.length > 0 ? 1 : undefined;
  },
});

async function inspect({ node, signal }: CommandContext, name: string): Promise<InspectNetworkResponse> {
  return (await node.client(ConnectionService)).inspectNetwork({ name }, { signal });
}

function problemLines({ nodes }: InspectNetworkResponse): readonly string[] {
  return nodes.flatMap(({ nodeId, problems }) => problems.map((problem) => printable(`${nodeId}: ${problem}`)));
}

function withGap(lines: readonly string[]): readonly string[] {
  return lines.length > 0 ? ["", ...lines] : [];
}
