/** `blixard node drain` */
import { setTimeout as delay } from "node:timers/promises";
import { create } from "@bufbuild/protobuf";
import {
  DrainNodeRequestSchema,
  DrainNodeResponseSchema,
  type GetDrainResponse,
  GetDrainResponseSchema,
  NodeService,
  type SwitchOff,
} from "#gen/api/blixard/v1/node_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { obstacleText } from "#view/node-texts.ts";
import { fromRpcError, isPassing } from "#wire/rpc-error.ts";
import { defineCommand, flag, option } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { WaitTimeoutError } from "../../failure.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { durationMs } from "../../values.ts";
import { nodeArgument } from "./node-argument.ts";
import { switchOffLines } from "./node-view.ts";

const LOOK_INTERVAL_MS = 1_000;
const MAXIMUM_SILENCE_MS = 300_000;

export const nodeDrain = defineCommand({
  description:
    "Stops placing new VMs on the node, and moves its VMs to other nodes, a few at a time. Running VMs move while they run. If that fails four times, the VM is stopped and started on another node, or it stays if its persistent disks are on this one. Paused and suspended VMs stay, too, because their memory is there. If the node is a server, another node takes its place, if one can. `blixard node uncordon` ends the drain.",
  arguments: { node: nodeArgument },
  options: {
    wait: flag(
      "Wait until the machine can be switched off, and show progress on stderr. The exit code is 0 only then; it is 1 if something needs you first, such as a guest that cannot move.",
      { short: "w" },
    ),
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
    if (!wait) {
      const sentence = `${node} is being drained: \`blixard explain node ${node}\` shows when it can be switched off`;
      return context.printer.message(DrainNodeResponseSchema, response, () => [printable(sentence)]);
    }
    const drain = await waitForDrain(context, node, timeout);
    const switchOff = switchOffOf(drain);
    // People find the obstacles in the error.
    const lines = switchOff.safe ? switchOffLines(node, switchOff) : [];
    await context.printer.message(GetDrainResponseSchema, drain, () => lines);
    if (!switchOff.safe) throw notDrained(node, switchOff, timeout);
  },
});

/** Resolves when the machine can be switched off, when waiting no longer helps, or after the timeout. */
async function waitForDrain({ io, node: connection, signal }: CommandContext, node: string, timeoutMs: number) {
  const endMs = performance.now() + timeoutMs;
  const nodes = await connection.client(NodeService);
  let previous: GetDrainResponse | undefined;
  let answeredMs = performance.now();
  for (;;) {
    try {
      const drain = await nodes.getDrain({ node }, { signal });
      answeredMs = performance.now();
      for (const sentence of newsOf(node, previous, drain)) await io.stderr.write(`${printable(sentence)}\n`);
      // A second look, because a server may not have seen the latest change yet.
      const isStuck = previous !== undefined && [previous, drain].every((one) => needsOperator(switchOffOf(one)));
      if (switchOffOf(drain).safe || isStuck || performance.now() >= endMs) return drain;
      previous = drain;
    } catch (error) {
      // A server that is drained leaves the consensus, and another one may have to lead.
      const failure = fromRpcError(error);
      if (signal.aborted || !isPassing(failure) || performance.now() - answeredMs >= MAXIMUM_SILENCE_MS) throw error;
      if (performance.now() >= endMs) throw timedOut(node, timeoutMs, [failure.message]);
    }
    await delay(LOOK_INTERVAL_MS, undefined, { signal });
  }
}

function switchOffOf({ switchOff }: GetDrainResponse): SwitchOff {
  if (switchOff !== undefined) return switchOff;
  throw new BlixardError("VERSION_UNSUPPORTED", "the server cannot tell whether the machine can be switched off", {
    hint: "It has an earlier release. The drain continues: check `blixard vm list` and `blixard cluster status` yourself.",
  });
}

function needsOperator({ obstacles }: SwitchOff): boolean {
  return obstacles.every(({ temporary }) => !temporary);
}

/** The VMs that have left, and what the command now waits for. */
function newsOf(node: string, previous: GetDrainResponse | undefined, drain: GetDrainResponse): readonly string[] {
  const left = new Set(drain.vms.map(({ id }) => id));
  const said = new Set(previous?.switchOff?.obstacles.map(({ message }) => message));
  const { obstacles } = switchOffOf(drain);
  return [
    ...(previous?.vms ?? []).filter(({ id }) => !left.has(id)).map(({ name }) => `${name} has left ${node}`),
    ...obstacles.filter(({ temporary, message }) => temporary && !said.has(message)).map(obstacleText),
  ];
}

function notDrained(node: string, switchOff: SwitchOff, timeoutMs: number): BlixardError {
  const { obstacles } = switchOff;
  const messages = obstacles.map(({ message }) => message);
  if (!needsOperator(switchOff)) return timedOut(node, timeoutMs, messages);
  const hint = [...new Set(obstacles.map((obstacle) => obstacle.hint))].join(" ");
  return new BlixardError("NODE_NOT_DRAINED", withReasons(`${node} cannot be switched off`, messages), { hint });
}

function timedOut(node: string, timeoutMs: number, reasons: readonly string[]): WaitTimeoutError {
  return new WaitTimeoutError(
    withReasons(`${node} cannot be switched off after ${formatDuration(timeoutMs)}`, reasons),
    `The drain continues: repeat the command to wait longer. \`blixard node uncordon ${node}\` ends it.`,
  );
}

function withReasons(title: string, reasons: readonly string[]): string {
  return [`${title}:`, ...reasons].join(reasons.length === 1 ? " " : "\n  ");
}
