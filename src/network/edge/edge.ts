/**
 * Runs what the private networks of a node need besides the kernel: DNS, DHCP, health checks, egress, published
 * services and floating addresses. Each is a program that outlives the daemon. The daemon only tells them what the
 * cluster wants, and starts them again.
 */
import { join } from "node:path";
import { networkProgramRestarts } from "#gen/telemetry/metrics.ts";
import type { OwnPorts } from "#model/cluster/own-ports.ts";
import type {
  EdgeCertificate,
  NetworkMember,
  NetworkPeer,
  NetworkRoute,
  NetworkService,
  PrivateNetwork,
  RouteRedirect,
} from "#model/network/network.ts";
import { checkerUsers, openUserIds } from "#process/jail/user-ids.ts";
import type { Charts } from "#model/usage.ts";
import type { GuestTelemetry } from "#telemetry/guest-port.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { HostListener, ListenerFault } from "#model/network/host-listener.ts";
import { createHealthChecks } from "../checks/health-checks.ts";
import type { EgressGuard } from "../egress/egress-guard.ts";
import { keepHolder } from "../floating/keep-holder.ts";
import { planAddressUses } from "../floating/plan-wanted-addresses.ts";
import { KeptLinks } from "../links/edge-links.ts";
import type { MemberUses, NetworkChange, NetworkPlane, NetworkReport } from "../network-plane.ts";
import { applyChanges, createNetworkTable } from "../plan/network-state.ts";
import type { ProgramHost } from "../program-host.ts";
import { readCodeVersion } from "../programs/own-program.ts";
import { KeptProxy } from "../proxy/kept-proxy.ts";
import type { ProxySettings } from "../proxy/plan-configuration.ts";
import { createEdgeTraffic } from "../traffic/edge-traffic.ts";
import { keepUdpRelay } from "../udp/keep-relay.ts";
import { planUdpPorts } from "../udp/plan-udp-ports.ts";
import { createGateways, type GatewayRouter } from "./gateways.ts";

export interface Edge extends Pick<
  NetworkPlane,
  "update" | "onChecks" | "readTraffic" | "listRecentRequests" | "readAddressDrains" | "stop"
> {
  /** The network's namespace is ready. Takes over the programs of an earlier daemon. Idempotent. */
  attach(router: GatewayRouter): void;
  /** Ends the programs, which would keep the namespace alive. Idempotent. @throws errors of the file system */
  detach(networkId: string): Promise<void>;
  /** Records whether the guest runs on this node. Only then is it checked. */
  setRunning(vmId: string, isRunning: boolean): void;
  /** No packet of the network reaches these nodes. Idempotent. */
  setBlocked(networkId: string, nodeIds: ReadonlySet<string>): void;
  /** Tells what the proxy still sends to a VM. Waits for earlier changes. @throws BlixardError TOOL_FAILED */
  usesOf(networkId: string, vmAddress: string): Promise<MemberUses>;
  /** @param triesNames default true. A regular check must send nothing to the outside */
  report(networkId: string, triesNames?: boolean): Promise<Pick<NetworkReport, "problems" | "floatingAddresses">>;
  /** Returns whether this node accepts clients at a published port. Undefined: it is not wanted, or was not tried yet. */
  listenerState(port: HostListener): Promise<"open" | ListenerFault | undefined>;
}

export interface EdgeOptions extends Pick<ProgramHost, "runDir" | "etcDir" | "tools" | "clock"> {
  readonly nodeId: string;
  /** Undefined: guests may connect anywhere. */
  readonly egressGuard: EgressGuard | undefined;
  /** No service gets them. */
  readonly ownPorts: readonly OwnPorts[];
  readonly proxy: ProxySettings;
  /** Tests set this. Default: a digest of the programs' code. */
  readonly codeVersion?: string;
  /** Without it, services have no charts. */
  readonly charts?: Charts;
  /** Without `guests`, the spans of requests are dropped. */
  readonly telemetry: Pick<Telemetry, "logger" | "metrics" | "tasks"> & { readonly guests?: GuestTelemetry };
}

export function createEdge(options: EdgeOptions): Edge {
  const { nodeId } = options;
  const { logger, metrics, tasks } = options.telemetry;
  const networks = new Map<string, PrivateNetwork>();
  const members = createNetworkTable<NetworkMember>();
  const services = createNetworkTable<NetworkService>();
  const routes = createNetworkTable<NetworkRoute>();
  const redirects = new Map<string, RouteRedirect>();
  const certificates = new Map<string, EdgeCertificate>();
  const peers = new Map<string, NetworkPeer>();
  const blocked = new Map<string, ReadonlySet<string>>();
  const running = new Set<string>();
  const listeners = new Set<Parameters<Edge["onChecks"]>[0]>();
  const users = openUserIds("networkPrograms", join(options.runDir, "network-users"));
  const host = { ...options, logger, metrics, tasks, users, codeVersion: options.codeVersion ?? readCodeVersion() };
  const checkerDir = join(options.runDir, "checker");
  const links = new KeptLinks({ ...host, checkerUserId: () => checkerUsers(users).userOf(checkerDir).uid });
  const checks = createHealthChecks({
    ...{ ...host, dir: checkerDir, users: checkerUsers(users), links, metrics, networks },
    guestOf: (vmId) => (running.has(vmId) && members.get(vmId)?.nodeId === nodeId ? members.get(vmId) : undefined),
    servicesOf: (networkId) => services.of(networkId).values(),
    onChecks: (vmId, results) => listeners.forEach((listener) => listener(vmId, results)),
  });
  const traffic = createEdgeTraffic({
    ...options,
    recordSpans: (vm, spans) => options.telemetry.guests?.recordEdgeSpans(vm, spans) ?? false,
    memberCounts: options.telemetry.guests?.members,
    findVm: (vmId) => members.get(vmId),
    processes: () => proxy.processes(),
  });
  const proxyRestarts = metrics.bind(networkProgramRestarts, { "blixard.network.program": "proxy" });
  const proxy: KeptProxy = new KeptProxy({
    ...host,
    ...traffic.ofProxy,
    links,
    settings: options.proxy,
    onRestart: () => proxyRestarts.add(1),
  });
  const gateways = createGateways({
    ...host,
    nodeId,
    metrics,
    stateOf(id) {
      const network = networks.get(id);
      return network && { network, members: members.of(id), services: services.of(id) };
    },
  });
  const relay = keepUdpRelay({ ...host, links });
  const holder = keepHolder({
    ...host,
    listenerState: (port, protocol) =>
      protocol === "udp" ? relay.listenerState(port) : proxy.listenerState(port, protocol),
    onLeft: () => proxy.renew(),
  });
  const listNetworks = () =>
    Array.from(networks, ([id, network]) => ({
      network,
      members: members.of(id),
      services: services.of(id),
      routes: routes.of(id),
      blockedNodeIds: blocked.get(id),
    }));

  function updateCarriers(): void {
    proxy.update(() => ({
      networks: listNetworks(),
      redirects: redirects.values(),
      certificates: certificates.values(),
    }));
    relay.update(() => listNetworks().flatMap(planUdpPorts));
  }

  return {
    update(change: NetworkChange) {
      const { isComplete } = change;
      applyChanges(networks, change.networks, isComplete);
      applyChanges(peers, change.peers, isComplete);
      const changedMembers = members.apply(change.members, isComplete);
      const changedServices = services.apply(change.services, isComplete);
      routes.apply(change.routes, isComplete);
      applyChanges(redirects, change.redirects ?? new Map(), isComplete);
      applyChanges(certificates, change.certificates, isComplete);
      holder.update(() => ({ uses: listNetworks().flatMap((each) => planAddressUses(each, options.proxy)), peers }));
      updateCarriers();
      for (const [vmId, member] of change.members) if (member === undefined) running.delete(vmId);
      checks.update(isComplete || changedServices.length > 0 ? [...running, ...checks.vmIds()] : change.members.keys());
      const changedIds = [...changedServices, ...changedMembers].map(({ networkId }) => networkId);
      for (const id of [...change.networks.keys(), ...changedIds]) gateways.get(id)?.wake();
    },
    attach(router) {
      links.attach(router.network.id, router.namespacePath);
      gateways.attach(router);
    },
    async detach(networkId) {
      blocked.delete(networkId);
      await Promise.all([links.detach(networkId), gateways.detach(networkId)]);
    },
    setRunning(vmId, isRunning) {
      if (isRunning) running.add(vmId);
      else running.delete(vmId);
      // A new daemon learns of its guests before it hears from the cluster. Their checks go on meanwhile.
      if (!isRunning || members.get(vmId) !== undefined) checks.update([vmId]);
    },
    setBlocked(networkId, nodeIds) {
      if (nodeIds.symmetricDifference(blocked.get(networkId) ?? new Set()).size === 0) return;
      blocked.set(networkId, nodeIds);
      if (networks.has(networkId)) updateCarriers();
    },
    async report(networkId, triesNames = true) {
      const report = await holder.report(networkId);
      return {
        ...report,
        problems: [
          ...report.problems,
          ...(await gateways.findProblems(networkId, triesNames)),
          ...relay.problemsOf(networkId),
          ...links.problemsOf(networkId),
          ...checks.problemsOf(networkId),
          ...(await proxy.problemsOf(networkId)),
        ],
      };
    },
    async listenerState(port) {
      if (port.protocol === "udp") return relay.listenerState(port);
      await proxy.settled();
      return proxy.listenerState(port, port.protocol);
    },
    usesOf: (networkId, vmAddress) => proxy.usesOf(networkId, vmAddress),
    onChecks: (listener) => void listeners.add(listener),
    readTraffic: traffic.readTraffic,
    listRecentRequests: traffic.listRecentRequests,
    readAddressDrains: () => holder.readDrains(),
    async stop() {
      await gateways.release();
      await holder.stop();
      await relay.stop();
      await checks.stop();
      await proxy.stop();
      await traffic.stop();
      await links.stop();
    },
  };
}
