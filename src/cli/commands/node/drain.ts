/** `blixard node drain` */
import { setTimeout as delay } from "node:timers/promises";
import { create } from "@bufbuild/protobuf";
import {
  DrainNodeRequestSchema,
  DrainNodeResponseSchema,
  NodeService,
  type RemainingVm,
} from "#gen/api/blixard/v1/node_pb.ts";
import { formatDuration } from "#base/quantity.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { defineCommand, flag, option } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { WaitTimeoutError } from "../../failure.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { durationMs } from "../../values.ts";
import { isPassing } from "../../vm/wait-for-vm.ts";
import { nodeArgument } from "./node-argument.ts";

const LOOK_INTERVAL_MS = 1_000;
const MAXIMUM_SILENCE_MS = 300_000;

export const nodeDrain = defineCommand({
  description:
    "Stops placing new VMs on the node, and moves its VMs to other nodes, a few at a time. Running VMs move while they run. If one cannot, it is stopped and started on another node, or it stays if its persistent disks are on this one. Paused and suspended VMs stay, too, because their memory is there. `blixard node uncordon` ends the drain.",
  arguments: { node: nodeArgument },
  options: {
    wait: flag("Wait until every VM that can move has moved, and show progress on stderr.", { short: "w" }),
    timeout: option(
      "DURATION",
      "Maximum time for --wait (default: no limit). After it the exit code is 4, and the drain continues.",
      durationMs,
    ),
    operationId: operationIdOption,
    ...nodeOptions,
  },
  examples: [{ command: "blixard node drain node-1 --wait", explanation: "Prepare for maintenance" }],
  run: async (context, { node }, { wait, timeout = Infinity, operationId = "" }) => {
    const nodes = await context.node.client(NodeService);
    const request = create(DrainNodeRequestSchema, { node, operationId });
    const response = await nodes.drainNode(request, { signal: context.signal });
    const sentences = wait
      ? drainedSentences(node, await waitUntilDrained(context, node, timeout))
      : [`${node} is being drained: \`blixard vm list --node ${node}\` shows what is left`];
    await context.printer.message(DrainNodeResponseSchema, response, () => sentences.map(printable));
  },
});

/** Resolves with the VMs that stay on the node. Says which ones leave, and which ones cannot. */
async function waitUntilDrained({ io, node: connection, signal }: CommandContext, node: string, timeoutMs: number) {
  const endMs = performance.now() + timeoutMs;
  const nodes = await connection.client(NodeService);
  const tellNews = createNews(node, (sentence) => io.stderr.write(`${printable(sentence)}\n`));
  let leaving = "its VMs";
  let answeredMs = performance.now();
  for (;;) {
    try {
      const { vms } = await nodes.getDrain({ node }, { signal });
      answeredMs = performance.now();
      await tellNews(vms);
      const names = vms.filter(({ stays }) => !stays).map(({ name }) => name);
      if (names.length === 0) return vms;
      leaving = names.join(", ");
    } catch (error) {
      // A server that is drained leaves the consensus, and another one may have to lead.
      const maySucceed = isPassing(fromRpcError(error)) && performance.now() - answeredMs < MAXIMUM_SILENCE_MS;
      if (signal.aborted || !maySucceed) throw error;
    }
    if (performance.now() >= endMs) {
      throw new WaitTimeoutError(
        `${node} is not drained after ${formatDuration(timeoutMs)}: ${leaving} must still leave`,
        `The drain continues: repeat the command to wait longer. \`blixard node uncordon ${node}\` ends it.`,
      );
    }
    await delay(LOOK_INTERVAL_MS, undefined, { signal });
  }
}

/** Says what has changed since the last call. */
function createNews(node: string, say: (sentence: string) => Promise<void>) {
  const names = new Map<string, string>();
  const explained = new Map<string, string>();
  const failed = new Set<string>();
  return async (vms: readonly RemainingVm[]): Promise<void> => {
    const left = new Set(vms.map(({ id }) => id));
    for (const [id, name] of names) {
      if (left.has(id)) continue;
      names.delete(id);
      await say(`${name} has left ${node}`);
    }
    for (const { id, name, refusals, failure } of vms) {
      names.set(id, name);
      if (failure !== "" && !failed.has(id)) await say(`${name} cannot move while it runs: ${failure}`);
      if (failure !== "") failed.add(id);
      const reasons = refusals.join("; ");
      if (reasons !== "" && reasons !== explained.get(id)) await say(`${name} cannot move yet: ${reasons}`);
      explained.set(id, reasons);
    }
  };
}

function drainedSentences(node: string, staying: readonly RemainingVm[]): readonly string[] {
  if (staying.length === 0) return [`${node} is drained: no VM is left there`];
  const names = staying.map(({ name }) => name).toSorted();
  return [
    `${node} is drained, except for VMs whose disks or memory are there: ${names.join(", ")}`,
    "Before you stop the machine, shut them down with `blixard vm stop`, or save their memory with `blixard vm suspend`. Start them with `blixard vm start` when it is back.",
  ];
}
