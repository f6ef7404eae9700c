/** Both ends of the call by which the leader learns of the problems that only the nodes know. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { NodeChecks } from "#control/problems/find-reported-problems.ts";
import {
  type CheckNodeResponse,
  NodeProblemService,
  type RecentRequests,
} from "#gen/api/blixard/node/v1/problem_pb.ts";
import { formatDuration } from "#base/quantity.ts";
import { withDeadline } from "#base/waiting.ts";
import { compareClocks, WRONG_CLOCK_MS } from "#model/cluster/node-link.ts";
import { hasStopped } from "#model/cluster/node.ts";
import type { NodePorts, ServerPorts } from "../../ports.ts";
import { askNodes, localClient, NODE_TIMEOUT_MS } from "../ask-nodes.ts";

const MAXIMUM_ENTRIES = 1_000;

export function createNodeProblemHandler({ checkSelf }: NodePorts): ServiceImpl<typeof NodeProblemService> {
  return { checkNode: async (_request, { signal }) => withinLimits(await checkSelf(signal)) };
}

const hasFailures = ({ failures }: RecentRequests): boolean => failures.some((count) => count > 0);

function withinLimits(check: CheckNodeResponse): CheckNodeResponse {
  const first = <T>(entries: readonly T[]): T[] => entries.slice(0, MAXIMUM_ENTRIES);
  return {
    ...check,
    tasks: first(check.tasks),
    destinations: first(check.destinations),
    fillingGuests: first(check.fillingGuests),
    fillingDatabases: first(check.fillingDatabases),
    certificates: first(check.certificates),
    networkFaults: first(check.networkFaults),
    recentRequests: first(check.recentRequests.toSorted((one, other) => +hasFailures(other) - +hasFailures(one))),
  };
}

export async function checkNodes(ports: ServerPorts, signal: AbortSignal): Promise<NodeChecks> {
  const nodes = ports.cache.snapshot().nodes();
  const answers = new Map<string, CheckNodeResponse>();
  const reachable = nodes.filter((node) => node.id === ports.nodeId || (node.apiAddress && !hasStopped(node)));
  const nodeIds = reachable.map(({ id }) => id);
  const asking = askNodes(ports, nodeIds, signal, async (nodeId, options) => {
    const client =
      nodeId === ports.nodeId
        ? localClient(NodeProblemService, createNodeProblemHandler(ports))
        : ports.nodeClient(NodeProblemService, nodeId);
    answers.set(nodeId, withinLimits(await client.checkNode({}, options)));
  });
  const [silentIds, unhealthyIds] = await Promise.all([asking, findUnhealthyMembers(ports, signal)]);
  const clocks = compareClocks(ports.nodeId, ports.nodeLinks());
  const measure = (nodeId: string): readonly string[] => [
    ...describeClock(clocks.get(nodeId) ?? 0),
    ...(silentIds.includes(nodeId) ? ["It sends heartbeats, but does not answer the leader's calls"] : []),
    ...(unhealthyIds.has(nodeId) ? ["It is a server, but its member of the store does not work"] : []),
  ];
  return { answers, measured: new Map(nodes.map(({ id }) => [id, measure(id)])) };
}

function describeClock(offsetMs: number): readonly string[] {
  if (Math.abs(offsetMs) < WRONG_CLOCK_MS) return [];
  const wholeMs = Math.round(Math.abs(offsetMs) / 1000) * 1000;
  return [`Its clock is ${formatDuration(wholeMs)} ${offsetMs > 0 ? "ahead of" : "behind"} the others`];
}

async function findUnhealthyMembers({ consensus, clock }: ServerPorts, signal: AbortSignal) {
  // Each server reports by itself that the store does not answer.
  const members = await withDeadline(clock, NODE_TIMEOUT_MS, signal, (until) => consensus.members(until)).catch(
    () => [],
  );
  return new Set(members.filter(({ healthy, learner }) => !healthy && !learner).map(({ nodeId }) => nodeId));
}
