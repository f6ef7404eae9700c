/** NodeService: passes changes of nodes to admission, and reads from the cache. */
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import { BlixardError } from "#base/errors.ts";
import { createEtcdCheck } from "#control/cluster/voter-nodes.ts";
import type { Node as NodeMessage, NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { joiningNode, type Node } from "#model/cluster/node.ts";
import { compareClocks } from "#model/cluster/node-link.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { createTurns, flatMapInTurns } from "#base/turns.ts";
import { hasRole, type Principal } from "#model/access/principal.ts";
import { joiningNodeToMessage, nodeToMessage } from "#wire/node-message.ts";
import { findNode } from "#store/cache/find.ts";
import { processorMapping } from "#wire/node-codec.ts";
import { callerOf, principalOf } from "../call/call.ts";
import type { ServerPorts } from "../ports.ts";
import { machineServiceOf, NODE_TIMEOUT_MS } from "./ask-nodes.ts";
import { hideOtherProjects, readDrain } from "./read-drain.ts";

/** The node gives up after two minutes. */
const DIAGNOSIS_TIMEOUT_MS = 150_000;

export function createNodeHandler(ports: ServerPorts): ServiceImpl<typeof NodeService> {
  const { nodeAdmission: admission, cache, clock } = ports;

  /** One converter serves many nodes at once, because clocks are compared with each other. */
  function createConverter(): (node: Node) => NodeMessage {
    const links = ports.nodeLinks();
    const roundTripsMs = new Map(links.map(({ nodeId, roundTripMs }) => [nodeId, roundTripMs]));
    const clocks = links.length === 0 ? undefined : compareClocks(ports.nodeId, links);
    const etcdProblemOf = createEtcdCheck(cache.snapshot());
    return (node) => {
      const view = cache.snapshot();
      const measured = { roundTripMs: roundTripsMs.get(node.id), clockOffsetMs: clocks?.get(node.id) };
      const message = isJoining(node.id)
        ? joiningNodeToMessage(node.id)
        : nodeToMessage(node, view.allocation(node.id), view.vmIdsOnNode(node.id).size, measured);
      const neverServer = view.policy(node.id)?.barredFromConsensus === true;
      // A single server cannot store that its disk is full.
      const hasFullDisk = node.id === ports.nodeId ? ports.isDiskFull() : message.hasFullDisk;
      return { ...message, hasFullDisk, neverServer, etcdProblem: etcdProblemOf(node) ?? "" };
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
      const tasks = await readFailingTasks(ports, node, principalOf(values), signal).catch(() => undefined);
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
      const drain = await readDrain(ports, request.node, signal);
      const { node, remaining, switchOff } = hideOtherProjects(drain, principalOf(values), cache.snapshot());
      return { node: toMessage(node), vms: remaining.map((vm) => ({ ...vm, refusals: [...vm.refusals] })), switchOff };
    },
    async diagnoseNode({ node }, { signal }) {
      const { id, alive, apiAddress } = findNode(cache.snapshot(), node);
      if (id !== ports.nodeId && (!alive || apiAddress === undefined)) {
        const why = alive ? "has no address for other nodes" : "does not respond";
        throw new BlixardError("NODE_UNREACHABLE", `${id} ${why}`, {
          hint: "Run `blixard node doctor` on its machine. The command needs no running node.",
        });
      }
      const options = { signal, timeoutMs: DIAGNOSIS_TIMEOUT_MS };
      const { hostChecks, telemetryChecks } = await machineServiceOf(ports, id).diagnose({}, options);
      return { hostChecks, telemetryChecks };
    },
    async removeNode({ node, operationId, force, revoke }, { signal, values }) {
      const input = { node, operationId, force, revoke, caller: callerOf(values) };
      const removed = await admission.removeNode(input, signal);
      const wasServer = cache.snapshot().authorities.removedServers.some(({ nodeId }) => nodeId === removed.id);
      return { node: toMessage(removed), wasServer };
    },
  };
}

/** Returns undefined if the node is down. @throws if it does not answer */
async function readFailingTasks(ports: ServerPorts, node: Node, principal: Principal, signal: AbortSignal) {
  const { id } = node;
  if (!isAnswering(node) && id !== ports.nodeId) return undefined;
  const { tasks } = await machineServiceOf(ports, id).listFailingTasks({}, { signal, timeoutMs: NODE_TIMEOUT_MS });
  // Even an error about the node itself may name a VM of any project.
  if (!hasRole(principal, "viewer")) return tasks.map((task) => ({ ...task, subject: "", vmId: "", error: "" }));
  return tasks.map((task) => {
    if (task.vmId === "") return task;
    const intent = ports.cache.snapshot().intents.get(task.vmId)?.value;
    return { ...task, subject: `VM ${intent === undefined ? task.vmId : `${intent.project}/${intent.name}`}` };
  });
}
