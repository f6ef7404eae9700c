/** `blixard vm top` and `blixard node top` */
import { setTimeout as delay } from "node:timers/promises";
import {
  ListNodeUsageResponseSchema,
  ListVmUsageResponseSchema,
  type NodeUsage,
  type Usage,
  UsageOrder,
  UsageService,
  type VmUsage,
} from "#gen/api/blixard/v1/usage_pb.ts";
import { recentUsage } from "#model/usage.ts";
import { someNames } from "#view/counts.ts";
import { bytesText, cpuText, guestMemoryText, latencyText, loadText, rateText } from "#view/usage-texts.ts";
import { choiceOption, defineCommand, flag, option, type OptionValues, textOption } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { allProjectsOption, nodeOptions } from "../node-options.ts";
import { type Column, renderTable, withProjectColumn } from "../output/table.ts";
import { wholeNumber } from "../values.ts";

const orders = {
  cpu: UsageOrder.CPU,
  memory: UsageOrder.MEMORY,
  disk: UsageOrder.DISK,
  network: UsageOrder.NETWORK,
  wait: UsageOrder.WAIT,
} as const;

const CLEAR_SCREEN = "\u001B[H\u001B[2J";
const LISTED_NODES = 5;

const topOptions = {
  sort: choiceOption(["cpu", "memory", "disk", "network", "wait"], "Figure to sort by (default: cpu).", {
    placeholder: "FIGURE",
  }),
  limit: option("N", "Number of rows, at most 1,000 (default: 20).", wholeNumber, { short: "n" }),
  watch: flag("Show new figures every 10 seconds, until Ctrl-C.", { short: "w" }),
};

function topRequest(options: OptionValues<typeof topOptions>) {
  return { order: orders[options.sort ?? "cpu"], limit: options.limit ?? 0 };
}

/** @param memory columns that differ between VMs and nodes */
function usageColumns<Row extends { readonly usage?: Usage | undefined }>(
  memory: readonly Column<Row>[],
): readonly Column<Row>[] {
  const column = (title: string, text: (usage: Usage) => string): Column<Row> => ({
    title,
    align: "right",
    value: ({ usage }) => (usage === undefined ? "" : text(usage)),
  });
  return [
    column("CPU", ({ cpu }) => cpuText(cpu)),
    column("WAIT", ({ cpuWait }) => cpuText(cpuWait)),
    column("THROTTLED", ({ cpuThrottled }) => cpuText(cpuThrottled || undefined)),
    column("LOAD", ({ load }) => loadText(load)),
    ...memory,
    column("READ", (usage) => rateText(usage.diskReadBytesPerSecond)),
    column("WRITE", (usage) => rateText(usage.diskWriteBytesPerSecond)),
    column("LATENCY", (usage) => latencyText(usage.diskLatencySeconds)),
    column("NET IN", (usage) => rateText(usage.networkReceiveBytesPerSecond)),
    column("NET OUT", (usage) => rateText(usage.networkTransmitBytesPerSecond)),
  ];
}

interface TopScreen {
  readonly shown: number;
  readonly total: number;
  readonly silentNodeIds: readonly string[];
  print(): Promise<void>;
}

export async function showTop(context: CommandContext, watch: boolean, read: () => Promise<TopScreen>): Promise<void> {
  const { io, printer, signal } = context;
  const isTable = printer.format === "table";
  for (;;) {
    const screen = await read();
    const { shown, total, silentNodeIds: silent } = screen;
    if (watch && isTable && io.stdout.isTerminal) await io.stdout.write(CLEAR_SCREEN);
    await screen.print();
    if (isTable && total > shown) await printer.note(`${total - shown} more use less; --limit shows more.`);
    if (silent.length > 0) await printer.warn(`there are no figures from ${someNames(silent, LISTED_NODES)}`);
    if (!watch) return;
    await delay(recentUsage.stepMs, undefined, { signal });
  }
}

const vmColumns: readonly Column<VmUsage>[] = [
  { title: "NAME", value: ({ name }) => name },
  { title: "NODE", value: ({ nodeId }) => nodeId },
  ...usageColumns<VmUsage>([
    { title: "HOST MEMORY", align: "right", value: ({ usage }) => bytesText(usage?.memoryBytes) },
    { title: "IN GUEST", align: "right", value: guestMemoryText },
  ]),
];

export const vmTop = defineCommand({
  summary: "Shows the VMs that use the most.",
  description:
    "The figures are averages over the last 10 seconds. For CPU, 100% is one CPU of the host. WAIT is the time in which the VM waited for one, and THROTTLED the time in which its --cpu-limit held it back. HOST MEMORY includes the hypervisor, so it can be more than the VM's memory. LOAD and IN GUEST come from the guest's agent. READ, WRITE and LATENCY are those of its disks.",
  options: {
    ...topOptions,
    node: textOption("NODE", "Show only the VMs on this node.", { complete: "node" }),
    allProjects: allProjectsOption,
    ...nodeOptions,
  },
  examples: {
    "Show the VMs that use the most CPU time": "blixard vm top",
    "Follow the disk traffic on a node": "blixard vm top --node node-1 --sort disk --watch",
  },
  readOnly: true,
  run: async (context, _arguments, options) => {
    const { node, printer } = context;
    const { allProjects } = options;
    const request = { ...topRequest(options), nodeId: options.node ?? "", allProjects };
    await showTop(context, options.watch, async () => {
      const response = await node.client(UsageService).listVmUsage(request);
      const lines = (): readonly string[] =>
        response.vms.length === 0
          ? ["No running VM has figures."]
          : renderTable(response.vms, printer.layout, withProjectColumn(vmColumns, allProjects));
      const print = () => printer[options.watch ? "streamed" : "message"](ListVmUsageResponseSchema, response, lines);
      return { ...response, shown: response.vms.length, print };
    });
  },
});

const nodeColumns: readonly Column<NodeUsage>[] = [
  { title: "NODE", value: ({ nodeId }) => nodeId },
  { title: "VMS", align: "right", value: ({ runningVms }) => String(runningVms) },
  { title: "CPUS", align: "right", value: ({ cpus }) => String(cpus) },
  ...usageColumns<NodeUsage>([
    { title: "MEMORY", align: "right", value: ({ usage }) => bytesText(usage?.memoryBytes) },
    { title: "OF", align: "right", value: ({ memoryLimitBytes }) => bytesText(memoryLimitBytes) },
  ]),
];

export const nodeTop = defineCommand({
  summary: "Shows the nodes that use the most.",
  description:
    "It shows what is used; `blixard node list` shows what is reserved. CPU, LOAD and MEMORY are those of the whole host, and 100% is one CPU. The other figures are those of its VMs together, as in `blixard vm top`.",
  options: { ...topOptions, ...nodeOptions },
  examples: { "Show where VMs wait longest for a CPU": "blixard node top --sort wait" },
  readOnly: true,
  run: async (context, _arguments, options) => {
    const { node, printer } = context;
    await showTop(context, options.watch, async () => {
      const response = await node.client(UsageService).listNodeUsage(topRequest(options));
      const lines = (): readonly string[] => renderTable(response.nodes, printer.layout, nodeColumns);
      const print = () => printer[options.watch ? "streamed" : "message"](ListNodeUsageResponseSchema, response, lines);
      return { ...response, shown: response.nodes.length, print };
    });
  },
});
