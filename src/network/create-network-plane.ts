/**
 * Private networks in the Linux kernel. Each network gets a namespace on each node that needs it, which routes between
 * the guests' taps and a VXLAN tunnel. No packet passes through this process, and the host gets no interface or route.
 *
 *   update ─► network-state.ts ─► keep-network.ts, one for each network ─► plan/ ─► router/ ─► ip, nft, conntrack
 *
 * A node without networks has no namespace, socket, table or timer of this module.
 */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { entrancesOf } from "#model/network/egress.ts";
import { offersOwnNetworks } from "#model/network/publication.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { connectGuests } from "./connect-guests.ts";
import { tapNameOf } from "./guest-interface.ts";
import { createGuestPorts } from "./guest-ports.ts";
import { type PlaneWithTaps, tapsOf } from "./guest-taps.ts";
import { createNetworkTools, type NetworkHost } from "./host/network-tools.ts";
import { createParkedTaps } from "./router/parked-taps.ts";
import { ensureWireGuardKeys, readPathMtu, testHost, type WireGuardKind } from "./host/test-host.ts";
import type { TunnelsOptions } from "./host/tunnel-options.ts";
import { createTunnels } from "./host/tunnels.ts";
import { KeptNetwork } from "./keep-network.ts";
import type { Edge } from "./edge/edge.ts";
import { keepLastState } from "./last-state.ts";
import { type NetworkMetrics, observeNetworks } from "./network-metrics.ts";
import type { NetworkChange, NetworkFault, NetworkReport, NetworkSupport } from "./network-plane.ts";
import { readRecords, writePeersRecord } from "./network-records.ts";
import type { Neighbors } from "./plan/neighbors.ts";
import { createNetworkState, type NetworkState, type NetworkView } from "./plan/network-state.ts";
import { planMemberDrain } from "./plan/plan-member-drain.ts";
import type { ConnectionLimits } from "./plan/plan-filter.ts";
import { type HttpAddress, probeChallenges } from "./proxy/probe-challenges.ts";
import { flowsOf, readTable } from "./router/read-router.ts";

export interface NetworkPlaneOptions {
  readonly nodeId: string;
  /** The release of this daemon. */
  readonly version?: string;
  /** An IPv4 address of this machine, and its UDP ports. Undefined: it has no such address. */
  readonly tunnel: { readonly address: string | undefined; readonly vxlan: number; readonly wireGuard: number };
  /** The MTU of the paths to other nodes. Default: that of the interface with the tunnel's address. */
  readonly pathMtuBytes?: number | undefined;
  readonly limits: ConnectionLimits;
  /** The proxy answers challenges here. */
  readonly httpAddress: HttpAddress;
  /** Contains the WireGuard key. */
  readonly dataDir: string;
  /** Belongs to this node alone, and does not outlast the machine's boot. */
  readonly runDir: string;
  /** Undefined: guests get no DHCP, DNS or egress. */
  readonly edge: Edge | undefined;
  readonly tools: FindToolOptions;
  readonly isRoot: boolean;
  readonly clock: Clock;
  /** Returns a number between 0 (inclusive) and 1. */
  readonly random: () => number;
  readonly telemetry: Telemetry;
  /** The namespace that has the tunnel's address. Default: that of this process. */
  readonly hostNamespacePath?: string;
  /** The node looks for damage at this interval, unless it has many networks. Default 10 s. */
  readonly checkIntervalMs?: number;
  /** Tests set this. Default: the best that the host has. */
  readonly wireGuardKind?: WireGuardKind | "none";
}

const DEFAULT_CHECK_INTERVAL_MS = 10_000;
/** A check starts two programs, which is nearly all that a network costs at rest. */
const CHECKS_PER_INTERVAL = 10;

export function createNetworkPlane(options: NetworkPlaneOptions): PlaneWithTaps {
  const { nodeId, edge, tools, clock, telemetry, checkIntervalMs = DEFAULT_CHECK_INTERVAL_MS } = options;
  const { logger, tasks } = telemetry;
  const directory = join(options.runDir, "networks");
  const host = { ...options, directory, toolsIn: createNetworkTools(tools), logger, tasks, metrics: telemetry.metrics };
  const state = createNetworkState(nodeId);
  const lastState = keepLastState(host);
  const parked = createParkedTaps(host);
  const networks = new Map<string, KeptNetwork>();
  /** Networks that are being removed. They still need their tunnels. */
  const leaving = new Map<KeptNetwork, Promise<void>>();
  let isStopping = false;
  let updated = Promise.withResolvers<void>();
  let support: NetworkSupport | undefined;
  let wireGuard: TunnelsOptions["wireGuard"];
  let hasHeardFromCluster = false;
  /** These two are created with the first network. */
  let carrier: ReturnType<typeof keepTunnels> | undefined;
  let metrics: NetworkMetrics | undefined;
  const tapListeners = new Set<() => void>();
  const announceTaps = (): void => tapListeners.forEach((listener) => listener());
  const networkOf = (vmId: string) => networks.get(state.member(vmId)?.networkId ?? "");

  function add(view: NetworkView): KeptNetwork {
    carrier ??= keepTunnels({ ...host, wireGuard }, state, () => [...networks.values(), ...leaving.keys()]);
    metrics ??= observeNetworks(networks, telemetry, checkIntervalMs);
    const { id, tunnelId } = view.network;
    const inTheWay = [...leaving].filter(
      ([{ view: old }]) => old.network.id === id || old.network.tunnelId === tunnelId,
    );
    const network = new KeptNetwork(view, {
      ...host,
      parked,
      tunnels: carrier.tunnels,
      nextCheckDelayMs: () => planCheckDelayMs(checkIntervalMs, networks.size, options.random()),
      whenFree: Promise.all(inTheWay.map(([, removal]) => removal)),
      onApplied() {
        updated.resolve();
        updated = Promise.withResolvers();
        announceTaps();
      },
      onTurn: announceTaps,
      onFailure: metrics.countFailure,
    });
    networks.set(id, network);
    return network;
  }

  function remove(network: KeptNetwork): void {
    const { id, name } = network.view.network;
    networks.delete(id);
    announceTaps();
    const removal = network
      .remove()
      .catch((error: unknown) => logger.warn(`network ${name}: could not be removed from this node`, {}, error))
      .finally(() => {
        leaving.delete(network);
        carrier?.wake();
        offerParked();
      });
    leaving.set(network, removal);
  }

  /** The new network of a guest may have been quicker than the removal of its old one. */
  function offerParked(): void {
    for (const network of parked.names.size === 0 ? [] : networks.values()) {
      const vmIds = network.open?.router.locals.keys().filter((id) => parked.names.has(tapNameOf(id)));
      const wanted = new Set(vmIds);
      if (wanted.size > 0 && hasHeardFromCluster) network.want(network.view, wanted);
    }
  }

  function update(change: NetworkChange): void {
    hasHeardFromCluster ||= change.isComplete;
    if (support?.kind !== "supported" || !hasHeardFromCluster || isStopping) return;
    lastState.follow(change);
    edge?.update(change);
    updateRouters(change);
  }

  function updateRouters(change: NetworkChange): void {
    const touched = [...state.apply(change)].map(([id, vmIds]) => ({ id, vmIds, view: state.view(id) }));
    for (const { id, view } of touched) {
      const network = networks.get(id);
      if (view === undefined && network !== undefined) remove(network);
    }
    for (const { id, vmIds, view } of touched) {
      if (view !== undefined) (networks.get(id) ?? add(view)).want(view, vmIds);
    }
    if (touched.some(({ vmIds }) => vmIds === "all")) carrier?.wake();
  }

  const ports = createGuestPorts({
    edge,
    clock,
    apply: (change) => telemetry.tracing.run(undefined, () => update(change)),
  });
  return {
    async start() {
      ({ support, wireGuard } = await findSupport(host));
      if (support.kind === "unsupported") return support;
      await mkdir(directory, { recursive: true, mode: 0o700 });
      await parked.adopt();
      const left = [...state.apply(await readRecords(directory)).keys()].flatMap((id) => state.view(id) ?? []);
      await Promise.all(left.map((view) => telemetry.tracing.run(undefined, () => add(view).adopt())));
      carrier?.wake();
      if (left.length > 0) lastState.restoreLater(updateRouters);
      return support;
    },
    update: ports.update,
    guests: connectGuests({
      networks,
      memberOf: state.member,
      async removeParked(name) {
        await Promise.all(
          [...leaving].flatMap(([{ open }, removal]) => (open?.router.taps.has(name) ? [removal] : [])),
        );
        await parked.release(name, undefined);
      },
      edge,
      clock,
      ports,
      offersOwnNetworks: () => support?.kind === "supported" && offersOwnNetworks(support.endpoint),
      nextUpdate: () => updated.promise,
      unsupported: () => (support?.kind === "unsupported" ? support.reason : undefined),
    }),
    taps: {
      list: () => [...networks.values()].flatMap(({ open }) => (open === undefined ? [] : tapsOf(open.router))),
      onChange: (listener) => void tapListeners.add(listener),
    },
    onChecks: (listener) => edge?.onChecks(listener),
    async inspect(networkId) {
      const network = networks.get(networkId);
      await network?.settled();
      return network && networks.has(networkId) && !isStopping ? inspect(network, edge) : undefined;
    },
    listFaults: async () => (await Promise.all([...networks.values()].map((each) => listFaults(each, edge)))).flat(),
    async probePath(networkId, target, signal) {
      const open = networks.get(networkId)?.open;
      if (open === undefined) throw new BlixardError("NETWORK_UNAVAILABLE", `${nodeId} does not have the network`);
      return open.paths.probe(target, signal);
    },
    probePort: async (vmId, port, signal) =>
      networkOf(vmId)?.probePort(vmId, { port, keepsTrying: false }, signal) ?? "silent",
    readListeners: (listeners) =>
      Promise.all(
        listeners.map(async (listener) => {
          const found = await edge?.listenerState(listener);
          if (typeof found === "object") return { kind: "closed", cause: found.cause } as const;
          return { kind: found ?? "unknown" } as const;
        }),
      ),
    probeChallenges: (challenges, signal) => probeChallenges(options.httpAddress, challenges, signal),
    readTraffic: async (serviceId, historyMs) => edge?.readTraffic(serviceId, historyMs),
    listRecentRequests: () => edge?.listRecentRequests() ?? [],
    readAddressDrains: async () => (await edge?.readAddressDrains()) ?? [],
    planDrain: (vmId) => planMemberDrain(state, vmId),
    async usesOf(vmId, homeId) {
      // The kernel and the proxy go on with what an earlier daemon has told them.
      if (!hasHeardFromCluster || isStopping) throw new BlixardError("NETWORK_UNAVAILABLE", `${nodeId} is restarting`);
      const [member, network] = [state.member(vmId), networkOf(vmId)];
      const isOfCaller = member !== undefined && [member.nodeId, member.nextNodeId].includes(homeId);
      return isOfCaller && network !== undefined
        ? network.usesOf(member, state.drainTimeoutOf(member))
        : { isMember: false, inProgress: 0 };
    },
    async stop() {
      isStopping = true;
      for (const network of networks.values()) if (hasHeardFromCluster && isUnused(network)) remove(network);
      await Promise.all([
        lastState.stop(),
        ...leaving.values(),
        ...networks.values().map((network) => network.letGo()),
        carrier?.loop.stop(),
      ]);
      metrics?.[Symbol.dispose]();
      await carrier?.tunnels.check().catch(() => undefined);
      await Promise.all([carrier?.tunnels.letGo(), parked.letGo(), edge?.stop()]);
    },
  };
}

/** Many networks take turns. Their delays differ, so that those that began together do not stay together. */
function planCheckDelayMs(intervalMs: number, networkCount: number, random: number): number {
  return intervalMs * (1 + Math.max(0, networkCount / CHECKS_PER_INTERVAL - 1) * (0.5 + random));
}

/** Keeps the tunnels that the networks need, and records the nodes for the next daemon. */
function keepTunnels(
  options: NetworkPlaneOptions & NetworkHost & Pick<TunnelsOptions, "wireGuard" | "metrics">,
  state: NetworkState,
  networks: () => readonly KeptNetwork[],
) {
  const { clock, checkIntervalMs = DEFAULT_CHECK_INTERVAL_MS } = options;
  const tunnels = createTunnels({
    ...options,
    port: options.tunnel.vxlan,
    host: options.toolsIn(options.hostNamespacePath),
    neighbors: () => state.neighbors,
    isNeeded: (isEncrypted) => networks().some(({ view }) => view.network.isEncrypted === isEncrypted),
  });
  let recorded: Neighbors | undefined;
  const intervalMs = checkIntervalMs / 2;
  const changed = createWakeSignal(clock);
  const warning = "could not check the tunnels of private networks";
  const task = { name: "network_tunnels", warning, clock, backoff: intervalMs, wake: changed } as const;
  const loop = options.tasks.repeat(task, async () => {
    const { neighbors } = state;
    if (neighbors !== recorded) await writePeersRecord(options.directory, neighbors);
    recorded = neighbors;
    await tunnels.check();
    return networks().length === 0 ? Infinity : intervalMs;
  });
  loop.start(intervalMs);
  return { tunnels, loop, wake: changed.wake };
}

async function findSupport(options: NetworkPlaneOptions & NetworkHost) {
  const { tunnel, tools, isRoot, dataDir, logger } = options;
  const unsupported = (reason: string) => ({ support: { kind: "unsupported", reason } as const, wireGuard: undefined });
  const host = await testHost(tools, isRoot);
  if ("reason" in host) return unsupported(host.reason);
  const { address } = tunnel;
  if (address === undefined) return unsupported("its API has no IPv4 address. Set network.tunnel_address.");
  // A node with a full disk must start.
  const warn = (error: unknown): undefined => {
    logger.warn("cannot store a key for WireGuard", {}, error);
  };
  const kind = options.wireGuardKind === "none" ? undefined : (options.wireGuardKind ?? host.wireGuard);
  const [keys, mtuBytes] = await Promise.all([
    kind && ensureWireGuardKeys(join(dataDir, "wireguard.json")).catch(warn),
    options.pathMtuBytes ?? readPathMtu(options.toolsIn(options.hostNamespacePath), address),
  ]);
  const wireGuard = keys && { publicKey: keys.publicKey, port: tunnel.wireGuard };
  return {
    support: { kind: "supported", endpoint: { address, port: tunnel.vxlan, wireGuard, mtuBytes } } as const,
    wireGuard: kind && keys && { kind, privateKey: keys.privateKey },
  };
}

/** Nothing in it would go on without the daemon, which may never come back. */
function isUnused({ view, open }: KeptNetwork): boolean {
  const isPublished = view.routes.size > 0 || view.services.values().some((one) => entrancesOf(one).length > 0);
  return !isPublished && (open?.router.taps.size ?? 0) === 0;
}

async function inspect(network: KeptNetwork, edge: Edge | undefined): Promise<NetworkReport> {
  const { view, open } = network;
  const ofEdge = await edge?.report(view.network.id);
  return {
    problems: [...problemsOf(network), ...(ofEdge?.problems ?? [])],
    ...(open === undefined ? { flows: [], isTruncated: false } : flowsOf(await readTable(open.router.namespace))),
    paths: [...(open?.paths.reports.values() ?? [])],
    floatingAddresses: ofEdge?.floatingAddresses ?? [],
  };
}

function problemsOf({ open, problem }: KeptNetwork): readonly string[] {
  const cutOff = [...(open?.router.locals.values() ?? [])].filter(({ id }) => open?.router.lostTaps.has(tapNameOf(id)));
  return [
    ...(problem === undefined ? [] : [problem]),
    ...cutOff.map(({ name }) => `Another program has deleted the interface of ${name}. Restart the VM.`),
  ];
}

async function listFaults(network: KeptNetwork, edge: Edge | undefined): Promise<readonly NetworkFault[]> {
  const networkId = network.view.network.id;
  const own = [...problemsOf(network), ...((await edge?.report(networkId, false))?.problems ?? [])];
  const paths = [...(network.open?.paths.reports.values() ?? [])].filter(({ state }) => state !== "good");
  return [
    ...own.map((message) => ({ networkId, message, otherNodeId: "" })),
    ...paths.map(({ nodeId, message }) => ({ networkId, message, otherNodeId: nodeId })),
  ];
}
