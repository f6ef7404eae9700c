/** What `vm top` and `node top` share: options, columns, and the screen that is drawn again. */
import { setTimeout as delay } from "node:timers/promises";
import { type Usage, UsageOrder } from "#gen/api/blixard/v1/usage_pb.ts";
import { recentUsage } from "#model/usage.ts";
import { someNames } from "#view/counts.ts";
import { cpuText, latencyText, loadText, rateText } from "#view/usage-texts.ts";
import { choiceOption, flag, option, type OptionValues } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { wholeNumber } from "../values.ts";
import type { Column } from "./table.ts";

const orders = {
  cpu: UsageOrder.CPU,
  memory: UsageOrder.MEMORY,
  disk: UsageOrder.DISK,
  network: UsageOrder.NETWORK,
  wait: UsageOrder.WAIT,
} as const;

const CLEAR_SCREEN = "\u001B[H\u001B[2J";
const LISTED_NODES = 5;

export const topOptions = {
  sort: choiceOption(["cpu", "memory", "disk", "network", "wait"], "Figure to sort by (default: cpu).", {
    placeholder: "FIGURE",
  }),
  limit: option("N", "Number of rows, at most 1,000 (default: 20).", wholeNumber, { short: "n" }),
  watch: flag("Show new figures every 10 seconds, until Ctrl-C.", { short: "w" }),
};

export function topRequest(options: OptionValues<typeof topOptions>) {
  return { order: orders[options.sort ?? "cpu"], limit: options.limit ?? 0 };
}

/** @param memory columns that differ between VMs and nodes */
export function usageColumns<Row extends { readonly usage?: Usage | undefined }>(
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

export interface TopScreen {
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
    if (isTable && total > shown) await io.stderr.write(`${total - shown} more use less; --limit shows more.\n`);
    if (silent.length > 0) await printer.warn(`there are no figures from ${someNames(silent, LISTED_NODES)}`);
    if (!watch) return;
    await delay(recentUsage.stepMs, undefined, { signal });
  }
}
