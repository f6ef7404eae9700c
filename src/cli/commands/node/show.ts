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
  nodeState,
  roundTripText,
  runsUnder,
  share,
  switchOffDetails,
  switchOffTitle,
  whyInState,
} from "#view/node-texts.ts";
import { lastFailureText, nextAttemptText, taskErrorText } from "#view/task-texts.ts";
import { ageText } from "#view/time.ts";
import { defineCommand } from "../../command.ts";
import { nodeArgument, nodeOptions } from "../../node-options.ts";
import { renderProperties, renderTable, type TableLayout } from "../../output/table.ts";
import { printable } from "../../output/text.ts";

export const nodeList = defineCommand({
  summary: "Lists nodes.",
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

export const nodeGet = defineCommand({
  summary: "Shows a node.",
  description:
    "Also lists the background tasks that are failing, and the processor models that the node can give to guests, the best first. With `-o json`, it shows the features of its processor, and what it lacks for other models.",
  arguments: { node: nodeArgument },
  options: nodeOptions,
  examples: [{ command: "blixard node get node-1", explanation: "Show a node and the values for `--cpu`" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }, { node: nodeId }) => {
    const nodes = await node.client(NodeService);
    const response = await nodes.getNode({ node: nodeId }, { signal });
    await printer.message(GetNodeResponseSchema, response, (layout) =>
      response.node === undefined ? [] : nodeDetails(response.node, response, io.now(), layout),
    );
  },
});

export function nodeTable(nodes: readonly Node[], nowMs: number, layout: TableLayout): readonly string[] {
  return renderTable(
    [
      { title: "NODE", value: (node) => node.id },
      {
        title: "STATE",
        value: nodeState,
        style: (node) => ({ good: "green", limited: "yellow", lost: "red" } as const)[healthOf(node)],
      },
      { title: "ROLE", value: (node) => (node.server ? "server" : "agent") },
      { title: "VMS", align: "right", value: (node) => String(node.vmCount) },
      { title: "VCPUS", align: "right", value: (node) => `${node.allocated?.vcpus ?? 0}/${node.capacity?.vcpus ?? 0}` },
      {
        title: "MEMORY",
        align: "right",
        value: (node) => share(node.allocated?.memoryBytes, node.capacity?.memoryBytes),
      },
      { title: "DISK", align: "right", value: (node) => share(node.allocated?.diskBytes, node.capacity?.diskBytes) },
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
    ],
    nodes,
    layout,
  );
}

export function nodeDetails(
  node: Node,
  { failingTasks, tasksUnknown }: Pick<GetNodeResponse, "failingTasks" | "tasksUnknown">,
  nowMs: number,
  layout: TableLayout,
): readonly string[] {
  const { allocated, capacity, processor } = node;
  const properties: readonly (readonly [string, string])[] = [
    ["Node", node.id],
    ["State", nodeState(node)],
    ["Role", node.server ? "server" : node.neverServer ? "agent, never a server" : "agent"],
    ["Runs under", runsUnder(node)],
    ["Why", whyInState(node)],
    ["Hypervisor", node.hypervisorVersion],
    ["Processor", processor?.vendor ?? ""],
    ["VMs", String(node.vmCount)],
    ["vCPUs", `${allocated?.vcpus ?? 0}/${capacity?.vcpus ?? 0}`],
    ["Memory", share(allocated?.memoryBytes, capacity?.memoryBytes)],
    ["Disk", share(allocated?.diskBytes, capacity?.diskBytes)],
    ["Labels", labelsText(node.labels)],
    ["Version", node.version],
    ["Up", isUp(node) ? ageText(node.startTime, nowMs) : ""],
    ["Failing tasks", tasksUnknown ? "unknown, because the node does not answer" : String(failingTasks.length)],
  ];
  const models = processor?.models.filter(({ missing }) => missing.length === 0) ?? [];
  const columns = [
    { title: "PROCESSOR MODEL", value: ({ name }: ProcessorModel) => name },
    { title: "ALSO CALLED", value: ({ aliases }: ProcessorModel) => aliases.join(" ") },
  ];
  return [
    ...renderProperties(properties, layout),
    ...(failingTasks.length === 0 ? [] : ["", ...taskLines(failingTasks, nowMs, layout)]),
    ...(models.length === 0 ? [] : ["", ...renderTable(columns, models, layout)]),
  ];
}

/** Each error has a line of its own, because a table would shorten it. */
function taskLines(tasks: readonly FailingTask[], nowMs: number, layout: TableLayout): readonly string[] {
  const [header = "", ...rows] = renderTable(
    [
      { title: "FAILING TASK", value: ({ name }) => name },
      { title: "FOR", value: ({ subject }) => subject },
      { title: "IN A ROW", align: "right", value: ({ failures }) => String(failures) },
      { title: "LAST FAILURE", value: (task) => lastFailureText(task, nowMs) },
      { title: "NEXT ATTEMPT", value: (task) => nextAttemptText(task, nowMs) },
    ],
    tasks,
    layout,
  );
  return [header, ...tasks.flatMap((task, index) => [rows[index] ?? "", `  ${printable(taskErrorText(task))}`])];
}

export function switchOffLines(nodeId: string, switchOff: SwitchOff): readonly string[] {
  return [switchOffTitle(nodeId, switchOff), ...switchOffDetails(switchOff).map((text) => `  ${text}`)].map(printable);
}
