/** `blixard node drain` */
import { create } from "@bufbuild/protobuf";
import {
  DrainNodeResponseSchema,
  type GetDrainResponse,
  GetDrainResponseSchema,
  NodeService,
  type SwitchOff,
  SwitchOffSchema,
} from "#gen/api/blixard/v1/node_pb.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { obstacleText } from "#view/node-texts.ts";
import { defineCommand } from "../../command.ts";
import { WaitTimeoutError } from "../../failure.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { startLimit, type Unfinished, waitFor, waitOptions } from "../../wait.ts";
import { nodeArgument } from "./node-argument.ts";
import { switchOffLines } from "./node-view.ts";

const LOOK_INTERVAL_MS = 1_000;

export const nodeDrain = defineCommand({
  description:
    "Stops placing new VMs on the node, and moves its VMs to other nodes, a few at a time. Running VMs move while they run. If that fails four times, the VM is stopped and started on another node, or it stays if its persistent disks are on this one. Paused and suspended VMs stay, too, because their memory is there. If the node is a server, another node takes its place, if one can. `blixard node uncordon` ends the drain. With --wait, the exit code is 0 only when the machine can be switched off. It is 1 if something needs you first, such as a guest that cannot move.",
  arguments: { node: nodeArgument },
  options: { ...waitOptions, operationId: operationIdOption, ...nodeOptions },
  examples: [{ command: "blixard node drain node-1 --wait", explanation: "Prepare for maintenance" }],
  run: async (context, { node }, { wait, timeout, operationId = "" }) => {
    const nodes = await context.node.client(NodeService);
    const response = await nodes.drainNode({ node, operationId }, { signal: context.signal });
    if (!wait) {
      const sentence = `${node} is being drained: \`blixard explain node ${node}\` shows when it can be switched off`;
      return context.printer.outcome(DrainNodeResponseSchema, response, sentence);
    }
    let last: GetDrainResponse | undefined;
    const drain = await waitFor(context, startLimit(timeout), {
      name: node,
      goal: "drained",
      hint: `Repeat the command to follow the drain. \`blixard node uncordon ${node}\` ends it.`,
      intervalMs: LOOK_INTERVAL_MS,
      async *read(call) {
        yield await nodes.getDrain({ node }, call);
      },
      judge(present) {
        const previous = last;
        last = present;
        return judgeDrain(node, previous, present);
      },
    }).catch(async (error: unknown) => {
      // Programs find the obstacles in the output, and people in the error.
      const isPresent = error instanceof WaitTimeoutError || toBlixardError(error).code === "NODE_NOT_DRAINED";
      if (isPresent && last !== undefined) await context.printer.message(GetDrainResponseSchema, last, () => []);
      throw error;
    });
    await context.printer.message(GetDrainResponseSchema, drain, () => switchOffLines(node, switchOffOf(drain)));
  },
});

/** Undefined when the machine can be switched off. @throws BlixardError NODE_NOT_DRAINED if waiting does not help */
function judgeDrain(
  node: string,
  previous: GetDrainResponse | undefined,
  drain: GetDrainResponse,
): Unfinished | undefined {
  const { safe, obstacles } = switchOffOf(drain);
  if (safe) return undefined;
  const messages = obstacles.map(({ message }) => message);
  // Two answers must agree, because a server may not have seen the latest change yet.
  if (previous !== undefined && [previous, drain].every((one) => needsOperator(switchOffOf(one)))) {
    const hint = [...new Set(obstacles.map((obstacle) => obstacle.hint))].join(" ");
    const message = [`${node} cannot be switched off:`, ...messages].join(messages.length === 1 ? " " : "\n  ");
    throw new BlixardError("NODE_NOT_DRAINED", message, { hint });
  }
  const notes = obstacles.filter(({ temporary }) => temporary).map(obstacleText);
  const detail = `VMs left: ${drain.vms.length}`;
  return { state: "draining", detail, notes, reason: messages.join("; ") };
}

function switchOffOf({ switchOff }: GetDrainResponse): SwitchOff {
  return switchOff ?? create(SwitchOffSchema);
}

function needsOperator({ obstacles }: SwitchOff): boolean {
  return obstacles.every(({ temporary }) => !temporary);
}
