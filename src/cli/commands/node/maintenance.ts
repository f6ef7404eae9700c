/** `blixard node cordon`, `uncordon`, `remove` and `drain` */
import { create } from "@bufbuild/protobuf";
import {
  CordonNodeResponseSchema,
  DrainNodeResponseSchema,
  type GetDrainResponse,
  GetDrainResponseSchema,
  NodeService,
  RemoveNodeResponseSchema,
  type SwitchOff,
  SwitchOffSchema,
  UncordonNodeResponseSchema,
} from "#gen/api/blixard/v1/node_pb.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { removedServersText } from "#view/cluster-texts.ts";
import { obstacleText } from "#view/node-texts.ts";
import { defineCommand, flag } from "../../command.ts";
import { WaitTimeoutError } from "../../failure.ts";
import { changeOptions, nodeArgument } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { startLimit, type Unfinished, waitFor, waitOptions } from "../../wait.ts";
import { switchOffLines } from "./show.ts";

export const nodeCordon = defineCommand({
  summary: "Stops placing new VMs on a node.",
  description:
    "VMs that are on the node keep running. If the node is a server of the cluster's state, another node takes its place, if there is one.",
  arguments: { node: nodeArgument },
  options: changeOptions,
  examples: { "Keep new VMs off a node": "blixard node cordon node-1" },
  run: async ({ node: connection, printer }, { node }, { operationId = "" }) => {
    const response = await connection.client(NodeService).cordonNode({ node, operationId });
    await printer.outcome(CordonNodeResponseSchema, response, `${node} is cordoned: no new VM is placed there`);
  },
});

export const nodeUncordon = defineCommand({
  summary: "Allows new VMs on a node again.",
  description: "Ends a cordon or a drain. The scheduler also considers the node for pending VMs again.",
  arguments: { node: nodeArgument },
  options: changeOptions,
  examples: { "Allow new VMs on a node": "blixard node uncordon node-1" },
  run: async ({ node: connection, printer }, { node }, { operationId = "" }) => {
    const response = await connection.client(NodeService).uncordonNode({ node, operationId });
    await printer.outcome(UncordonNodeResponseSchema, response, `${node} takes VMs again`);
  },
});

export const nodeRemove = defineCommand({
  summary: "Removes a node that will not come back.",
  description:
    "Use this for a node that is down for good. VMs that may start elsewhere do so. VMs with persistent disks on the node stay in the state `lost`, and continue if the node returns after all. Nothing on the machine is deleted. The cluster removes its record of the node when no VM is left there. A node that is or was a server keeps the keys of the certificate authorities: see `blixard cluster replace-authorities`.",
  arguments: { node: nodeArgument },
  options: {
    force: flag(
      "Remove the node even if it has VMs, or disks that they may need. Make sure that the machine is off: otherwise its VMs can run twice.",
      { short: "f" },
    ),
    revoke: flag(
      "Remove the node even if it still answers, as a stolen machine does. It loses its access at once, and the command waits until its lease has expired.",
    ),
    ...changeOptions,
  },
  examples: {
    "Remove a node that was drained and switched off": "blixard node remove node-3",
    "Remove a node whose machine is destroyed": "blixard node remove node-3 --force",
  },
  run: async ({ node: connection, printer }, { node }, { force, revoke, operationId = "" }) => {
    const response = await connection.client(NodeService).removeNode({ node, operationId, force, revoke });
    await printer.message(RemoveNodeResponseSchema, response, () => [
      printable(`${node} is being removed: the cluster forgets it when no VM is left there`),
      ...(response.wasServer ? [printable(removedServersText([node]))] : []),
    ]);
  },
});

const LOOK_INTERVAL_MS = 1_000;

export const nodeDrain = defineCommand({
  summary: "Moves VMs off a node.",
  description:
    "Stops placing new VMs on the node, and moves its VMs to other nodes, a few at a time. Running VMs move while they run. If that fails four times, the VM is stopped and started on another node, or it stays if its persistent disks are on this one. Paused and suspended VMs stay, too, because their memory is there. If the node is a server, another node takes its place, if one can. `blixard node uncordon` ends the drain. With --wait, the exit code is 0 only when the machine can be switched off. It is 1 if something needs you first, such as a guest that cannot move.",
  arguments: { node: nodeArgument },
  options: { ...waitOptions, ...changeOptions },
  examples: { "Prepare for maintenance": "blixard node drain node-1 --wait" },
  run: async (context, { node }, { wait, timeout, operationId = "" }) => {
    const nodes = context.node.client(NodeService);
    const response = await nodes.drainNode({ node, operationId });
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
