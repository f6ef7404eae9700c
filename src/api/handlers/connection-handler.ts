/** ConnectionService for users, and NodeNetworkService, through which servers get its answers from nodes. */
import type { ServiceImpl } from "@connectrpc/connect";
import { type NodeNetworkService, ReadNetworkResponseSchema } from "#gen/api/blixard/node/v1/network_pb.ts";
import {
  type ConnectionService,
  type ExplainConnectionRequest,
  InspectNetworkResponseSchema,
} from "#gen/api/blixard/v1/connection_pb.ts";
import { explainConnection, explainRequest } from "#control/network/explain-connection.ts";
import { inspectNetwork } from "#control/network/inspect-network.ts";
import { parseHosts } from "#kinds/declared/certificate/certificate.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { probeLocalPort } from "#peer/cluster-networks.ts";
import { findObject } from "#kinds/plan-object.ts";
import { addressToNumber } from "#model/address-range.ts";
import { describe, invalid } from "#model/names.ts";
import { OUTSIDE } from "#model/network/network-texts.ts";
import { parseChoice } from "#model/vm/vm-field-kinds.ts";
import type { NetworkReport } from "#network/network-plane.ts";
import { findVm } from "#store/cache/find.ts";
import { mapModel } from "#wire/mapping.ts";
import { callingNode } from "../call/call.ts";
import type { NodePorts, ServerPorts } from "../ports.ts";
import { MemberHealthSchema } from "#gen/api/blixard/node/v1/network_pb.ts";
import type { ReportedHealth } from "#model/network/service-members.ts";

type Inspection = Awaited<ReturnType<typeof inspectNetwork>>;

const MAXIMUM_URL_LENGTH = 2_048;
const MAXIMUM_ADDRESSES = 32;
const schemes = new Map<string, "http" | "https">([
  ["http:", "http"],
  ["ws:", "http"],
  ["https:", "https"],
  ["wss:", "https"],
]);

const inspectionToMessage = mapModel<Inspection>().oneWayTo(InspectNetworkResponseSchema);
const reportToMessage = mapModel<NetworkReport & { present: boolean }>().oneWayTo(ReadNetworkResponseSchema);

export function createConnectionHandler({ cache, planes, clock }: ServerPorts): ServiceImpl<typeof ConnectionService> {
  return {
    async explainConnection(request, { signal }) {
      const view = cache.snapshot();
      const { vm, project } = request;
      const origin = { project, source: vm === "" ? OUTSIDE : findVm(view, vm, project) } as const;
      const { steps, ...answer } = await (request.url === ""
        ? explainConnection(planes, view, { ...origin, ...parseTarget(request) }, signal)
        : explainRequest(planes, view, { ...origin, ...parseUrl(request) }, clock.now(), signal));
      return { ...answer, steps: [...steps] };
    },
    async inspectNetwork(request, { signal }) {
      const network = findObject(cache.snapshot(), networkKind, request);
      return inspectionToMessage(await inspectNetwork(planes, () => cache.snapshot(), network, signal));
    },
  };
}

function parseUrl({ url: text, addresses }: ExplainConnectionRequest) {
  const url = text.length <= MAXIMUM_URL_LENGTH ? URL.parse(text) : null;
  const scheme = url === null ? undefined : schemes.get(url.protocol);
  // The text is not quoted, because it may have a password.
  if (url === null || scheme === undefined)
    throw invalid("url", "this is not a URL of HTTP or WebSocket", "Write it like https://shop.example.com/cart.");
  if (addresses.length > MAXIMUM_ADDRESSES || addresses.some((address) => addressToNumber(address) === undefined))
    throw invalid(
      "addresses",
      "these are not addresses of a name",
      `Give at most ${MAXIMUM_ADDRESSES}, such as 192.0.2.1.`,
    );
  const port = Number(url.port || (scheme === "https" ? 443 : 80));
  const target = parseTarget({ host: url.hostname.replace(/\.$/, ""), port, protocol: "tcp" });
  return { ...target, url: `${url.origin}${url.pathname}`, scheme, path: url.pathname, addresses };
}

function parseTarget({ host, port, ...request }: Pick<ExplainConnectionRequest, "host" | "port" | "protocol">) {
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

const healthToMessage = mapModel<ReportedHealth>().oneWayTo(MemberHealthSchema);

export function createNodeNetworkHandler(ports: NodePorts): ServiceImpl<typeof NodeNetworkService> {
  const { localPlane, readMemberHealth } = ports;
  return {
    async readNetwork({ networkId }) {
      const report = await localPlane.inspect(networkId);
      return report === undefined ? {} : reportToMessage({ ...report, present: true });
    },
    probePath: ({ networkId, nodeId }, { signal }) => localPlane.probePath(networkId, nodeId, signal),
    probeChallenges: async ({ hosts, thumbprint }, { signal }) => ({
      problem: await localPlane.probeChallenges({ hosts: parseHosts(hosts, "hosts"), thumbprint }, signal),
    }),
    async readListeners({ listeners }) {
      const parsed = listeners.map(({ protocol, hostAddress, hostPort }) => ({
        protocol: parseChoice(protocol, ["tcp", "udp", "http", "https"], "protocol") ?? "tcp",
        hostAddress,
        hostPort,
      }));
      return { states: [...(await localPlane.readListeners(parsed))] };
    },
    listAddressDrains: async () => ({ drains: [...(await localPlane.readAddressDrains())] }),
    readMemberUses: ({ vmId }, { values }) => localPlane.usesOf(vmId, callingNode(values)),
    readMemberHealth: ({ vmIds }) => ({ members: readMemberHealth(vmIds).map(healthToMessage) }),
    claimCalls({ claims }, { values }) {
      ports.callReader?.receiveClaims(callingNode(values), claims);
      return {};
    },
    async probePort({ vmId, port }, { signal }) {
      const { state, listeners } = await probeLocalPort(ports, vmId, parsePort(port), signal);
      return { state, ...(listeners && { listeners: { items: [...listeners] } }) };
    },
  };
}
