/** Lets a server ask any nodes in the same way, also itself. */
import { create, type DescService, type Message } from "@bufbuild/protobuf";
import type { CallOptions, Client, ServiceImpl } from "@connectrpc/connect";
import { forEachConcurrently } from "#base/concurrency.ts";
import { succeeds } from "#base/waiting.ts";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import type { ServerPorts } from "../ports.ts";
import { createMachineHandler } from "./machine-handler.ts";

export const NODE_TIMEOUT_MS = 2000;
/** Nodes that have not been asked by then count as silent. */
const LIST_TIMEOUT_MS = 10_000;
const CONCURRENT_CALLS = 32;

type UnaryHandlers = Record<string, (request: Message, options: CallOptions) => Promise<Message>>;

/** Calls a handler of this node in process. It works for unary methods that need only the signal of their call. */
export function localClient<S extends DescService>(service: S, handler: ServiceImpl<S>): Client<S> {
  const calls: UnaryHandlers = {};
  for (const { localName, input, output } of service.methods) {
    const answer = (handler as unknown as UnaryHandlers)[localName];
    calls[localName] = async (request, options) => create(output, await answer?.(create(input, request), options));
  }
  return calls as Client<S>;
}

/** @throws BlixardError NODE_UNREACHABLE */
export function machineServiceOf(ports: ServerPorts, nodeId: string): Client<typeof MachineService> {
  if (nodeId === ports.nodeId) return localClient(MachineService, createMachineHandler(ports));
  return ports.nodeClient(MachineService, nodeId);
}

/** Resolves with the nodes that did not answer. */
export async function askNodes(
  { nodeId: ownId, cache, clock }: ServerPorts,
  nodeIds: readonly string[],
  signal: AbortSignal,
  ask: (nodeId: string, options: CallOptions) => Promise<void>,
): Promise<string[]> {
  const endMs = clock.monotonicMs() + LIST_TIMEOUT_MS;
  const silent = new Set(nodeIds);
  const alive = nodeIds.filter((nodeId) => nodeId === ownId || cache.snapshot().heartbeats.has(nodeId));
  await forEachConcurrently(alive, CONCURRENT_CALLS, async (nodeId) => {
    signal.throwIfAborted();
    if (clock.monotonicMs() > endMs) return;
    if (await succeeds(ask(nodeId, { signal, timeoutMs: NODE_TIMEOUT_MS }))) silent.delete(nodeId);
  });
  return [...silent].toSorted();
}
