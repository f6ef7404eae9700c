/**
 * Runs what the private networks of a node need besides the kernel: DNS, DHCP, health checks, egress, published
 * services and floating addresses. Each is a program that outlives the daemon. The daemon only tells them what the
 * cluster wants, and starts them again.
 *
 *   update ─► journals in RUN_DIR/edge/NETWORK/PROGRAM/ ─► programs ─► control sockets ─► checks, problems, metrics
 */
import { join } from "node:path";
import type {
  EdgeCertificate,
  NetworkMember,
  NetworkPeer,
  NetworkRoute,
  NetworkService,
  PrivateNetwork,
} from "#model/network/network.ts";
import { openUserIds } from "#process/jail/user-ids.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { createHealthChecks } from "../checks/health-checks.ts";
import { KeptLinks } from "../links/edge-links.ts";
import type { NetworkChange, NetworkPlane, NetworkReport } from "../network-plane.ts";
import { applyChanges, createNetworkTable } from "../plan/network-state.ts";
import { readCodeVersion } from "../programs/start-role.ts";
import { KeptProxy } from "../proxy/kept-proxy.ts";
import type { ProxySettings } from "../proxy/plan-configuration.ts";
import { type EdgeNamespace, type AttachedNetworks, createAttachedNetworks } from "./attached-networks.ts";
import { observeEdge, readPrograms } from "./edge-metrics.ts";
import { createGateways } from "./gateways.ts";
import { type NetworkEdge, type NetworkState, openNetworkEdge } from "./network-edge.ts";
import type { ProgramHost } from "./network-programs.ts";

export interface Edge extends Pick<NetworkPlane, "update" | "onChecks" | "stop"> {
  /** The network's namespace is ready. Takes over the programs of an earlier daemon. Idempotent. */
  attach(namespace: EdgeNamespace): void;
  /** Ends the programs, which would keep the namespace alive. Idempotent. @throws errors of the file system */
  detach(networkId: string): Promise<void>;
  /** Records whether the guest runs on this node. Only then is it checked. */
  setRunning(vmId: string, isRunning: boolean): void;
  report(networkId: string): Promise<Pick<NetworkReport, "problems" | "floatingServiceIds">>;
}

export interface EdgeOptions extends Pick<
  ProgramHost,
  "runDir" | "etcDir" | "tools" | "egressGuard" | "ownPorts" | "clock"
> {
  readonly nodeId: string;
  readonly proxy: ProxySettings;
  /** Tests set this. Default: a digest of the programs' code. */
  readonly codeVersion?: string;
  readonly telemetry: Pick<Telemetry, "logger" | "metrics" | "tasks">;
}

export function createEdge(options: EdgeOptions): Edge {
  const { nodeId } = options;
  const { logger, metrics } = options.telemetry;
  const networks = new Map<string, PrivateNetwork>();
  const members = createNetworkTable<NetworkMember>();
  const services = createNetworkTable<NetworkService>();
  const routes = createNetworkTable<NetworkRoute>();
  const certificates = new Map<string, EdgeCertificate>();
  const peers = new Map<string, NetworkPeer>();
  const running = new Set<string>();
  const listeners = new Set<Parameters<Edge["onChecks"]>[0]>();
  const signals = observeEdge(metrics, () =>
    [...networks.values()].map((network) => ({
      network,
      programs: attached.get(network.id)?.list() ?? [],
      gateway: gateways.get(network.id),
    })),
  );
  const host = programHostOf(options, signals.countRestart);
  const checkerDir = join(options.runDir, "checker");
  const links = new KeptLinks({ ...host, checkerUserId: () => host.users.userOf(checkerDir).uid });
  const checks = createHealthChecks({
    ...{ ...host, dir: checkerDir, links, metrics, networks },
    guestOf: (vmId) => (running.has(vmId) && members.get(vmId)?.nodeId === nodeId ? members.get(vmId) : undefined),
    servicesOf: (networkId) => services.of(networkId).values(),
    onChecks: (vmId, results) => listeners.forEach((listener) => listener(vmId, results)),
  });
  const proxy = new KeptProxy({ ...host, links, settings: options.proxy, onRestart: () => host.onRestart("proxy") });
  const gateways = createGateways({
    ...host,
    nodeId,
    metrics,
    stateOf(id) {
      const network = networks.get(id);
      return network && { network, members: members.of(id), services: services.of(id) };
    },
  });
  const attached: AttachedNetworks = createAttachedNetworks({
    edgeDir: join(options.runDir, "edge"),
    logger,
    open: (namespace, dir) =>
      openNetworkEdge({
        ...namespace,
        dir,
        nodeId,
        host,
      }),
    onOpened: (networkId) => withNetwork(networkId, (edge, state) => edge.applyAll(state)),
  });

  function withNetwork(networkId: string, use: (edge: NetworkEdge, state: NetworkState) => void): void {
    const edge = attached.get(networkId);
    const network = networks.get(networkId);
    if (edge === undefined || network === undefined) return;
    use(edge, { network, members: members.of(networkId), services: services.of(networkId), peers });
  }

  return {
    update(change: NetworkChange) {
      const { isComplete } = change;
      const isEverything = isComplete || change.peers.size > 0;
      applyChanges(networks, change.networks, isComplete);
      applyChanges(peers, change.peers, isComplete);
      const changedMembers = members.apply(change.members, isComplete);
      const changedServices = services.apply(change.services, isComplete);
      routes.apply(change.routes, isComplete);
      applyChanges(certificates, change.certificates, isComplete);
      proxy.update(() => ({
        networks: [...networks].map(([id, network]) => ({
          network,
          members: members.of(id),
          services: services.of(id),
          routes: routes.of(id),
        })),
        certificates: certificates.values(),
      }));
      for (const [vmId, member] of change.members) if (member === undefined) running.delete(vmId);
      checks.update(isComplete || changedServices.length > 0 ? [...running, ...checks.vmIds()] : change.members.keys());
      const whole = new Set(
        isEverything
          ? networks.keys()
          : [...change.networks.keys(), ...changedServices.map(({ networkId }) => networkId)],
      );
      for (const networkId of whole) withNetwork(networkId, (edge, state) => edge.applyAll(state));
      for (const { id, networkId } of changedMembers) {
        if (!whole.has(networkId)) withNetwork(networkId, (edge, state) => edge.applyMember(state, id));
      }
      for (const id of [...whole, ...changedMembers.map(({ networkId }) => networkId)]) gateways.get(id)?.wake();
      if (isComplete) attached.removeUnknown(networks.keys());
    },
    attach(namespace) {
      links.attach(namespace.networkId, namespace.namespacePath);
      gateways.attach(namespace);
      attached.attach(namespace);
    },
    async detach(networkId) {
      await Promise.all([links.detach(networkId), gateways.detach(networkId), attached.detach(networkId)]);
    },
    setRunning(vmId, isRunning) {
      if (isRunning) running.add(vmId);
      else running.delete(vmId);
      // A new daemon learns of its guests before it hears from the cluster. Their checks go on meanwhile.
      if (!isRunning || members.get(vmId) !== undefined) checks.update([vmId]);
    },
    async report(networkId) {
      const report = await reportOf(attached.get(networkId));
      return {
        ...report,
        problems: [
          ...report.problems,
          ...(await gateways.findProblems(networkId)),
          ...links.problemsOf(networkId),
          ...checks.problemsOf(networkId),
          ...(await proxy.problemsOf(networkId)),
        ],
      };
    },
    onChecks: (listener) => void listeners.add(listener),
    async stop() {
      signals[Symbol.dispose]();
      await gateways.release();
      await attached.releaseAll();
      await checks.stop();
      await proxy.stop();
      await links.stop();
    },
  };
}

function programHostOf(options: EdgeOptions, onRestart: ProgramHost["onRestart"]): ProgramHost {
  return {
    ...options,
    codeVersion: options.codeVersion ?? readCodeVersion(),
    users: openUserIds("networkPrograms", join(options.runDir, "network-users")),
    logger: options.telemetry.logger,
    tasks: options.telemetry.tasks,
    onRestart,
  };
}

async function reportOf(edge: NetworkEdge | undefined): ReturnType<Edge["report"]> {
  const [statuses, problems = []] = await Promise.all([readPrograms(edge?.list() ?? []), edge?.findProblems()]);
  return {
    problems: [...problems, ...statuses.flatMap(({ status }) => status?.problems ?? [])],
    floatingServiceIds: statuses.flatMap(({ spec, status }) =>
      spec.role === "floating" && status?.counts["held"] === 1 ? [spec.serviceId] : [],
    ),
  };
}
