/** Collects what `judgeSwitchOff` needs to know about a node, for NodeService and ExplainService. */
import { create } from "@bufbuild/protobuf";
import { NodeNetworkService } from "#gen/api/blixard/node/v1/network_pb.ts";
import { type SwitchOff, SwitchOffSchema } from "#gen/api/blixard/v1/node_pb.ts";
import { judgeSwitchOff, stayingServers } from "#control/moves/judge-switch-off.ts";
import { explainDrain, type RemainingVm } from "#control/moves/plan-drain.ts";
import type { Node } from "#model/cluster/node.ts";
import type { AddressDrain } from "#model/network/network.ts";
import { hasRole, maySee, type Principal } from "#model/access/principal.ts";
import { findNode } from "#store/cache/find.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ServerPorts } from "../ports.ts";
import { machineServiceOf, NODE_TIMEOUT_MS } from "./ask-nodes.ts";

export interface Drain {
  readonly node: Node;
  readonly remaining: readonly RemainingVm[];
  readonly switchOff: SwitchOff;
}

/** With an external store, every node can be a server. */
const MAXIMUM_ASKED_SERVERS = 5;

/** @throws BlixardError NODE_NOT_FOUND */
export async function readDrain(ports: ServerPorts, reference: string, signal: AbortSignal): Promise<Drain> {
  const { cache, consensus } = ports;
  const drained = findNode(cache.snapshot(), reference);
  const { id } = drained;
  const servers = stayingServers(cache.snapshot(), id).slice(0, MAXIMUM_ASKED_SERVERS);
  const [listed, addresses, own, ...others] = await Promise.all([
    consensus.kind === "external" ? [] : consensus.members(signal).catch(() => undefined),
    readAddresses(ports, drained, signal),
    ...[drained, ...servers].map((asked) => readImages(ports, asked, signal)),
  ]);
  const images = { here: own?.digests, onServers: others.map(({ digests }) => digests) };
  const view = cache.snapshot();
  const node = findNode(view, id);
  const remaining = explainDrain(view, id, ports.maximumVmsPerNode);
  const members = cache.outdatedSinceMs() === undefined ? listed : undefined;
  const answers = own?.answers === true && addresses !== undefined;
  const unsentLogCount = own?.unsentLogCount ?? 0;
  const facts = {
    remaining,
    answers,
    members,
    images,
    unsentLogCount,
    addresses: addresses ?? [],
    nowMs: ports.clock.now(),
  };
  const { safe, obstacles, warnings } = judgeSwitchOff(view, node, facts);
  const switchOff = create(SwitchOffSchema, { safe, obstacles: [...obstacles], warnings: [...warnings] });
  return { node, remaining, switchOff };
}

/**
 * Hides other projects from callers who have the right to manage nodes, but no role in the whole cluster. The texts of
 * obstacles and warnings name VMs and images of any project, so such callers only get the kinds of obstacles.
 */
export function hideOtherProjects(drain: Drain, principal: Principal, view: StoreView): Drain {
  if (hasRole(principal, "viewer")) return drain;
  const { safe, obstacles } = drain.switchOff;
  const hint = "A user with a role in the whole cluster sees the details.";
  const kinds = new Map(obstacles.map(({ reason, temporary }) => [`${reason} ${temporary}`, { reason, temporary }]));
  const shown = kinds.values().map((kind) => ({ ...kind, message: kind.reason.replaceAll("_", " "), hint }));
  return {
    node: drain.node,
    remaining: drain.remaining.filter(({ id }) => maySee(principal, view.vm(id)?.intent.project ?? "")),
    switchOff: create(SwitchOffSchema, { safe, obstacles: shown.toArray() }),
  };
}

/** Undefined: the node does not answer. */
async function readAddresses(
  ports: ServerPorts,
  node: Node,
  signal: AbortSignal,
): Promise<readonly AddressDrain[] | undefined> {
  if (node.id === ports.nodeId) return ports.localPlane.readAddressDrains();
  if (!node.alive || node.apiAddress === undefined || node.tunnel === undefined) return [];
  try {
    const client = ports.nodeClient(NodeNetworkService, node.id);
    return (await client.listAddressDrains({}, { signal, timeoutMs: NODE_TIMEOUT_MS })).drains;
  } catch {
    return undefined;
  }
}

async function readImages(ports: ServerPorts, { id, alive, apiAddress }: Node, signal: AbortSignal) {
  const silent = { answers: false, digests: [], unsentLogCount: 0 };
  if (id !== ports.nodeId && apiAddress === undefined) return { ...silent, answers: true, digests: undefined };
  if (id !== ports.nodeId && !alive) return silent;
  try {
    const { digests, unsentLogCount } = await machineServiceOf(ports, id).listKeptImages(
      {},
      { signal, timeoutMs: NODE_TIMEOUT_MS },
    );
    return { answers: true, digests, unsentLogCount };
  } catch (error) {
    // This node does answer, so the operator needs the real reason.
    if (id === ports.nodeId) throw error;
    return silent;
  }
}
