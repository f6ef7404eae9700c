/** ConnectionService for users, and NodeNetworkService, through which servers get its answers from nodes. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { NodeNetworkService } from "#gen/api/blixard/node/v1/network_pb.ts";
import type { ConnectionService, ExplainConnectionRequest } from "#gen/api/blixard/v1/connection_pb.ts";
import { explainConnection } from "#control/network/explain-connection.ts";
import { inspectNetwork } from "#control/network/inspect-network.ts";
import { planWay, type WantedConnection } from "#control/network/plan-way.ts";
import { networkKind } from "#kinds/network.ts";
import { findObject } from "#kinds/plan-object.ts";
import { describe, invalid } from "#model/names.ts";
import { OUTSIDE } from "#model/network/network-texts.ts";
import { parseChoice } from "#model/vm/vm-field-kinds.ts";
import type { NetworkPlane, NodePlanes } from "#network/network-plane.ts";
import { findVm } from "#store/cache/find.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";

export interface ConnectionHandlerOptions {
  readonly cache: Pick<WatchCache, "snapshot">;
  readonly planes: NodePlanes;
}

export interface NodeNetworkHandlerOptions {
  readonly localPlane: Pick<NetworkPlane, "inspect" | "probePath" | "probePort">;
}

export function createConnectionHandler({
  cache,
  planes,
}: ConnectionHandlerOptions): ServiceImpl<typeof ConnectionService> {
  return {
    async explainConnection(request, { signal }) {
      const view = cache.snapshot();
      const { vm, project } = request;
      const wanted = {
        project,
        ...parseTarget(request),
        source: vm === "" ? OUTSIDE : findVm(view, vm, project),
      } as const;
      const { steps, ...answer } = await explainConnection(planes, wanted, planWay(view, wanted), signal);
      return { ...answer, steps: [...steps] };
    },
    async inspectNetwork(request, { signal }) {
      const network = findObject(cache.snapshot(), networkKind, request);
      const { nodes, flows, truncated } = await inspectNetwork(planes, () => cache.snapshot(), network, signal);
      const whole = (count: number): bigint => BigInt(Math.round(count));
      return {
        nodes: [...nodes],
        flows: flows.map((flow) => ({ ...flow, packets: whole(flow.packets), bytes: whole(flow.bytes) })),
        truncated,
      };
    },
  };
}

function parseTarget({
  host,
  port,
  ...request
}: ExplainConnectionRequest): Omit<WantedConnection, "project" | "source"> {
  if (!/^[\w.-]{1,253}$/.test(host)) {
    throw invalid("host", `${describe(host)} is neither a name nor an address`, "Write it like db or 10.9.0.5.");
  }
  const protocol = parseChoice(request.protocol, ["tcp", "udp", "icmp"], "protocol") ?? "tcp";
  return { host, protocol, port: protocol === "icmp" ? 0 : parsePort(port) };
}

function parsePort(port: number): number {
  if (port >= 1 && port <= 65_535) return port;
  throw invalid("port", `${port} is not a port`, "Use 1 to 65535.");
}

export function createNodeNetworkHandler({
  localPlane,
}: NodeNetworkHandlerOptions): ServiceImpl<typeof NodeNetworkService> {
  return {
    async readNetwork({ networkId }) {
      const report = await localPlane.inspect(networkId);
      if (report === undefined) return {};
      const { problems, flows, isTruncated, paths, floatingServiceIds } = report;
      const lists = { problems: [...problems], flows: [...flows], paths: [...paths] };
      return { present: true, ...lists, isTruncated, floatingServiceIds: [...floatingServiceIds] };
    },
    probePath: ({ networkId, nodeId }, { signal }) => localPlane.probePath(networkId, nodeId, signal),
    probePort: async ({ vmId, port }, { signal }) => ({
      state: await localPlane.probePort(vmId, parsePort(port), signal),
    }),
  };
}
