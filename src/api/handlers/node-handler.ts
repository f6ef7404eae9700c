/** NodeService: passes changes of nodes to admission, and reads from the cache. */
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import type { Node as NodeMessage, NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import type { NodeAdmission } from "#control/cluster/node-admission.ts";
import type { Clock } from "#base/clock.ts";
import { joiningNode, type Node } from "#model/cluster/node.ts";
import { compareClocks, type NodeLink } from "#model/cluster/node-link.ts";
import { createTurns, flatMapInTurns } from "#base/turns.ts";
import type { NodeDiagnosis } from "#peer/node-doctor.ts";
import { joiningNodeToMessage, nodeToMessage } from "#wire/node-message.ts";
import { findNode } from "#store/cache/find.ts";
import { processorMapping } from "#wire/node-codec.ts";
import { callerOf, principalOf } from "../call/call.ts";
import { type DrainSource, hideOtherProjects, readDrain } from "./read-drain.ts";
import { readFailingTasks, type TaskSource } from "./read-failing-tasks.ts";

export interface NodeHandlerOptions extends DrainSource, Omit<TaskSource, "cache"> {
  readonly nodeAdmission: NodeAdmission;
  readonly clock: Clock;
  /** Returns the links from this node to others. */
  readonly nodeLinks: () => readonly NodeLink[];
  readonly diagnoseNode: (node: Node, signal: AbortSignal) => Promise<NodeDiagnosis>;
}

export function createNodeHandler(options: NodeHandlerOptions): ServiceImpl<typeof NodeService> {
  const { nodeAdmission: admission, cache, clock } = options;

  /** One converter serves many nodes at once, because clocks are compared with each other. */
  function createConverter(): (node: Node) => NodeMessage {
    const links = options.nodeLinks();
    const roundTripsMs = new Map(links.map(({ nodeId, roundTripMs }) => [nodeId, roundTripMs]));
    const clocks = links.length === 0 ? undefined : compareClocks(options.nodeId, links);
    return (node) => {
      const view = cache.snapshot();
      const measured = { roundTripMs: roundTripsMs.get(node.id), clockOffsetMs: clocks?.get(node.id) };
      const message = isJoining(node.id)
        ? joiningNodeToMessage(node.id)
        : nodeToMessage(node, view.allocation(node.id), measured);
      return { ...message, neverServer: view.policy(node.id)?.barredFromConsensus === true };
    };
  }

  /** Every machine with a key of the cluster must be listed, also one that has never registered. */
  function isJoining(nodeId: string): boolean {
    const { nodeKeys, registrations } = cache.snapshot();
    return nodeKeys.has(nodeId) && !registrations.has(nodeId);
  }

  const toMessage = (node: Node): NodeMessage => createConverter()(node);

  const setCordoned =
    (cordoned: boolean) => async (request: { node: string; operationId: string }, context: HandlerContext) => {
      const { node, operationId } = request;
      const input = { node, cordoned, operationId, caller: callerOf(context.values) };
      return { node: toMessage(await admission.setNodeCordoned(input, context.signal)) };
    };

  return {
    async getNode(request, { signal, values }) {
      const node = isJoining(request.node) ? joiningNode(request.node) : findNode(cache.snapshot(), request.node);
      const tasks = await readFailingTasks(options, node, principalOf(values), signal);
      return {
        // The processor is too large for lists.
        node: { ...toMessage(node), processor: node.processor && processorMapping.toWire(node.processor) },
        failingTasks: tasks ?? [],
        tasksUnknown: tasks === undefined,
      };
    },
    async listNodes(_request, { signal }) {
      const view = cache.snapshot();
      const joining = view.nodeKeys.keys().filter(isJoining).map(joiningNode);
      const nodes = [...view.nodes(), ...joining].toSorted((left, right) => (left.id < right.id ? -1 : 1));
      return { nodes: await flatMapInTurns(nodes, createTurns(clock, signal), createConverter()) };
    },
    cordonNode: setCordoned(true),
    uncordonNode: setCordoned(false),
    async drainNode({ node, operationId }, { signal, values }) {
      return { node: toMessage(await admission.drainNode({ node, operationId, caller: callerOf(values) }, signal)) };
    },
    async getDrain(request, { signal, values }) {
      const drain = await readDrain(options, request.node, signal);
      const { node, remaining, switchOff } = hideOtherProjects(drain, principalOf(values), cache.snapshot());
      return { node: toMessage(node), vms: remaining.map((vm) => ({ ...vm, refusals: [...vm.refusals] })), switchOff };
    },
    diagnoseNode: ({ node }, { signal }) => options.diagnoseNode(findNode(cache.snapshot(), node), signal),
    async removeNode({ node, operationId, force, revoke }, { signal, values }) {
      const input = { node, operationId, force, revoke, caller: callerOf(values) };
      const removed = await admission.removeNode(input, signal);
      const wasServer = cache.snapshot().authorities.removedServers.some(({ nodeId }) => nodeId === removed.id);
      return { node: toMessage(removed), wasServer };
    },
  };
}
