/** ConnectionService for users, and NodeNetworkService, through which servers get its answers from nodes. */
import type { ServiceImpl } from "@connectrpc/connect";
import { type NodeNetworkService, ReadNetworkResponseSchema } from "#gen/api/blixard/node/v1/network_pb.ts";
import {
  type ConnectionService,
  type ExplainConnectionRequest,
  InspectNetworkResponseSchema,
} from "#gen/api/blixard/v1/connection_pb.ts";
import { explainConnection } from "#control/network/explain-connection.ts";
import { inspectNetwork } from "#control/network/inspect-network.ts";
import { planWay } from "#control/network/plan-way.ts";
import { parseHosts } from "#kinds/certificate.ts";
import { networkKind } from "#kinds/network.ts";
import { findObject } from "#kinds/plan-object.ts";
import { describe, invalid } from "#model/names.ts";
import { OUTSIDE } from "#model/network/network-texts.ts";
import { parseChoice } from "#model/vm/vm-field-kinds.ts";
import type { NetworkReport } from "#network/network-plane.ts";
import { findVm } from "#store/cache/find.ts";
import { mapModel } from "#wire/mapping.ts";
import type { NodePorts, ServerPorts } from "../ports.ts";

type Inspection = Awaited<ReturnType<typeof inspectNetwork>>;

const inspectionToMessage = mapModel<Inspection>().oneWayTo(InspectNetworkResponseSchema);
const reportToMessage = mapModel<NetworkReport & { present: boolean }>().oneWayTo(ReadNetworkResponseSchema);

export function createConnectionHandler({ cache, planes }: ServerPorts): ServiceImpl<typeof ConnectionService> {
  return {
    async explainConnection(request, { signal }) {
      const view = cache.snapshot();
      const { vm, project } = request;
      const target = parseTarget(request);
      const wanted = { project, ...target, source: vm === "" ? OUTSIDE : findVm(view, vm, project) } as const;
      const { steps, ...answer } = await explainConnection(planes, wanted, planWay(view, wanted), signal);
      return { ...answer, steps: [...steps] };
    },
    async inspectNetwork(request, { signal }) {
      const network = findObject(cache.snapshot(), networkKind, request);
      return inspectionToMessage(await inspectNetwork(planes, () => cache.snapshot(), network, signal));
    },
  };
}

function parseTarget({ host, port, ...request }: ExplainConnectionRequest) {
  if (!/^[\w.-]{1,253}$/.test(host)) {
    throw invalid("host", `${describe(host)} is neither a name nor an address`, "Write it like db or 10.9.0.5.");
  }
  const protocol = parseChoice(request.protocol, ["tcp", "udp", "icmp"], "protocol") ?? "tcp";
  return { host, protocol, port: protocol === "icmp" ? 0 : parsePort(port) } as const;
}

function parsePort(port: number): number {
  if (port >= 1 && port <= 65_535) return port;
  throw invalid("port", `${port} is not a port`, "Use 1 to 65535.");
}

export function createNodeNetworkHandler({ localPlane }: NodePorts): ServiceImpl<typeof NodeNetworkService> {
  return {
    async readNetwork({ networkId }) {
      const report = await localPlane.inspect(networkId);
      return report === undefined ? {} : reportToMessage({ ...report, present: true });
    },
    probePath: ({ networkId, nodeId }, { signal }) => localPlane.probePath(networkId, nodeId, signal),
    probeChallenges: async ({ hosts, thumbprint }, { signal }) => ({
      problem: await localPlane.probeChallenges({ hosts: parseHosts(hosts, "hosts"), thumbprint }, signal),
    }),
    probePort: async ({ vmId, port }, { signal }) => ({
      state: await localPlane.probePort(vmId, parsePort(port), signal),
    }),
  };
}
