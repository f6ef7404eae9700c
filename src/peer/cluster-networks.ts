/** The data planes of all nodes: this node's own, or a call to another node. */
import type { Client } from "@connectrpc/connect";
import { NodeNetworkService, type ProbePathResponse } from "#gen/api/blixard/node/v1/network_pb.ts";
import type { Clock } from "#base/clock.ts";
import { atMost } from "#base/waiting.ts";
import type { CallClaim } from "#model/calls/call-claim.ts";
import type { ReportedHealth } from "#model/network/service-members.ts";
import type {
  MemberUses,
  NetworkFlow,
  NetworkPlane,
  NodePlanes,
  PathReport,
  PortReport,
} from "#network/network-plane.ts";
import type { PeerConnections } from "./peer-connections.ts";

/** A probe that gets no answer takes a few seconds. */
const timeoutMs = 8_000;

const LISTENERS_TIMEOUT_MS = 4_000;

interface LocalNode {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly localPlane: Pick<NetworkPlane, "inspect" | "probePath" | "probePort" | "readListeners">;
  readonly guests: { listListeners(vmId: string, signal: AbortSignal): Promise<PortReport["listeners"]> };
}

/** Tests the port of a guest on this node. Only the guest knows why it accepts no connection, and not every guest answers. */
export async function probeLocalPort(
  { localPlane, guests, clock }: LocalNode,
  vmId: string,
  port: number,
  signal: AbortSignal,
): Promise<PortReport> {
  const state = await localPlane.probePort(vmId, port, signal);
  if (state === "listening") return { state };
  const asking = guests.listListeners(vmId, signal).catch(() => undefined);
  return { state, listeners: await atMost(clock, LISTENERS_TIMEOUT_MS, asking) };
}

export function createClusterNetworks(
  node: LocalNode,
  clientOf: (nodeId: string) => Client<typeof NodeNetworkService>,
): NodePlanes {
  const { nodeId: ownId, localPlane: local } = node;
  return {
    async inspect(nodeId, networkId, signal) {
      if (nodeId === ownId) return local.inspect(networkId);
      const report = await clientOf(nodeId).readNetwork({ networkId }, { signal, timeoutMs });
      const flows = report.flows.map(({ protocol, verdict, ...flow }): NetworkFlow => ({
        ...flow,
        protocol: protocol === "udp" || protocol === "icmp" ? protocol : "tcp",
        verdict: verdict === "refused" ? verdict : "allowed",
      }));
      return report.present ? { ...report, flows, paths: report.paths.map(pathFromMessage) } : undefined;
    },
    async probePath(nodeId, networkId, toNodeId, signal) {
      if (nodeId === ownId) return local.probePath(networkId, toNodeId, signal);
      const request = { networkId, nodeId: toNodeId };
      return pathFromMessage(await clientOf(nodeId).probePath(request, { signal, timeoutMs }));
    },
    async probePort(nodeId, vmId, port, signal) {
      if (nodeId === ownId) return probeLocalPort(node, vmId, port, signal);
      const call = { signal, timeoutMs: timeoutMs + LISTENERS_TIMEOUT_MS };
      const { state, listeners } = await clientOf(nodeId).probePort({ vmId, port }, call);
      return { state: state === "listening" || state === "refused" ? state : "silent", listeners: listeners?.items };
    },
    async readListeners(nodeId, listeners, signal) {
      if (nodeId === ownId) return local.readListeners(listeners);
      const asked = listeners.map(({ protocol, hostAddress, hostPort }) => ({ protocol, hostAddress, hostPort }));
      const { states } = await clientOf(nodeId).readListeners({ listeners: asked }, { signal, timeoutMs });
      return states.map(({ kind, cause }) =>
        kind === "closed" ? { kind, cause } : { kind: kind === "open" ? kind : "unknown" },
      );
    },
  };
}

/** Asks other nodes what they still send to a VM of this one. */
export function createUsesReader(peers: PeerConnections) {
  return (address: string, vmId: string, signal: AbortSignal): Promise<MemberUses> =>
    peers.client(NodeNetworkService, address).readMemberUses({ vmId }, { signal, timeoutMs });
}

/** Asks another node which of its VMs can serve. */
export function createHealthReader(peers: PeerConnections) {
  return async (address: string, vmIds: readonly string[], signal: AbortSignal): Promise<readonly ReportedHealth[]> => {
    const client = peers.client(NodeNetworkService, address);
    return (await client.readMemberHealth({ vmIds: [...vmIds] }, { signal, timeoutMs })).members;
  };
}

/** Tells another node which calls to its VMs belong to a trace. */
export function createClaimsSender(peers: PeerConnections) {
  return (address: string, claims: readonly CallClaim[]): Promise<unknown> =>
    peers.client(NodeNetworkService, address).claimCalls({ claims: [...claims] }, { timeoutMs });
}

function pathFromMessage({ nodeId, state, message }: ProbePathResponse): PathReport {
  return { nodeId, message, state: state === "good" || state === "small_mtu" ? state : "blocked" };
}
