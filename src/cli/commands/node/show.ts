/** `blixard node list` and `get` */
import {
  type FailingTask,
  type GetNodeResponse,
  GetNodeResponseSchema,
  ListNodesResponseSchema,
  type Node,
  NodeService,
  type ProcessorModel,
  type SwitchOff,
} from "#gen/api/blixard/v1/node_pb.ts";
import { labelsText } from "#view/labels-text.ts";
import {
  clockText,
  hasWrongClock,
  healthOf,
  heldByStopped,
  isUp,
  nextAttemptText,
  nodeProperties,
  nodeState,
  roundTripText,
  runsUnder,
  share,
  switchOffDetails,
  switchOffTitle,
  taskErrorText,
  usableModels,
  whyInState,
} from "#view/node-texts.ts";
import { ageText } from "#view/time.ts";
import { defineCommand } from "../../command.ts";
import { nodeArgument, nodeOptions } from "../../node-options.ts";
import { renderProperties, renderTable, tableBelow, type TableLayout } from "../../output/table.ts";
import { printable } from "../../output/text.ts";

export const nodeList = defineCommand({
  summary: "Lists nodes.",
  description:
    "VCPUS, MEMORY and DISK show what is allocated to VMs and what is available in total. A stopped VM keeps its resources until it is deleted; `blixard vm list --state stopped` lists these VMs. RTT is the time of a call from the answering server to the node and back, CLOCK how far the node's clock is ahead of the others.",
  options: nodeOptions,
  examples: { "List all nodes and their free resources": "blixard node list" },
  readOnly: true,
  run: async ({ node, io, printer }) => {
    const response = await node.client(NodeService).listNodes({});
    await printer.message(ListNodesResponseSchema, response, (layout) => nodeTable(response.nodes, io.now(), layout));
  },
});

export const nodeGet = defineCommand({
  summary: "Shows a node.",
  description:
    "Also lists the background tasks that are failing, and the processor models that the node can give to guests, the best first. With `-o json`, it shows the features of its processor, and what it lacks for other models.",
  arguments: { node: nodeArgument },
  options: nodeOptions,
  examples: { "Show a node and the values for `--cpu`": "blixard node get node-1" },
  readOnly: true,
  run: async ({ node, io, printer }, { node: nodeId }) => {
    const response = await node.client(NodeService).getNode({ node: nodeId });
    await printer.message(GetNodeResponseSchema, response, (layout) => nodeDetails(response, io.now(), layout));
  },
});

const healthStyles = { good: "green", limited: "yellow", lost: "red" } as const;

function nodeTable(nodes: readonly Node[], nowMs: number, layout: TableLayout): readonly string[] {
  return renderTable(nodes, layout, [
    { title: "NODE", value: (node) => node.id },
    { title: "STATE", value: nodeState, style: (node) => healthStyles[healthOf(node)] },
    { title: "ROLE", value: (node) => (node.server ? "server" : "agent") },
    { title: "VMS", align: "right", value: (node) => String(node.vmCount) },
    { title: "VCPUS", align: "right", value: (node) => share(node, "vcpus") },
    { title: "MEMORY", align: "right", value: (node) => share(node, "memoryBytes") },
    { title: "DISK", align: "right", value: (node) => share(node, "diskBytes") },
    { title: "RTT", align: "right", value: roundTripText },
    {
      title: "CLOCK",
      align: "right",
      value: clockText,
      style: (node) => (hasWrongClock(node) ? "red" : undefined),
    },
    { title: "HELD BY STOPPED VMS", value: heldByStopped },
    { title: "LABELS", value: (node) => labelsText(node.labels) },
    { title: "RUNS UNDER", value: runsUnder, style: (node) => (node.lacksKvm ? "red" : undefined) },
    { title: "VERSION", value: (node) => node.version },
    { title: "UP", align: "right", value: (node) => (isUp(node) ? ageText(node.startTime, nowMs) : "") },
    { title: "WHY", value: whyInState },
  ]);
}

function nodeDetails(response: GetNodeResponse, nowMs: number, layout: TableLayout): readonly string[] {
  const columns = [
    { title: "PROCESSOR MODEL", value: ({ name }: ProcessorModel) => name },
    { title: "ALSO CALLED", value: ({ aliases }: ProcessorModel) => aliases.join(" ") },
  ];
  return [
    ...renderProperties(nodeProperties(response, nowMs), layout),
    ...taskLines(response.failingTasks, nowMs, layout),
    ...tableBelow(usableModels(response.node), layout, columns),
  ];
}

/** Each error has a line of its own, because a table would shorten it. */
function taskLines(tasks: readonly FailingTask[], nowMs: number, layout: TableLayout): readonly string[] {
  if (tasks.length === 0) return [];
  const [header = "", ...rows] = renderTable(tasks, layout, [
    { title: "FAILING TASK", value: ({ name }) => name },
    { title: "FOR", value: ({ subject }) => subject },
    { title: "IN A ROW", align: "right", value: ({ failures }) => String(failures) },
    { title: "LAST FAILURE", value: (task) => `${ageText(task.errorTime, nowMs)} ago` },
    { title: "NEXT ATTEMPT", value: (task) => nextAttemptText(task, nowMs) },
  ]);
  return ["", header, ...tasks.flatMap((task, index) => [rows[index] ?? "", `  ${printable(taskErrorText(task))}`])];
}

export function switchOffLines(nodeId: string, switchOff: SwitchOff): readonly string[] {
  return [switchOffTitle(nodeId, switchOff), ...switchOffDetails(switchOff).map((text) => `  ${text}`)].map(printable);
}
