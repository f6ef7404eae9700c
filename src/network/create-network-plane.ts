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
import type { Repetition } from "#base/tasks.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { connectGuests } from "./connect-guests.ts";
import { tapNameOf } from "./guest-interface.ts";
import { createNetworkTools } from "./host/network-tools.ts";
import { ensureWireGuardKeys, testHost } from "./host/test-host.ts";
import { createTunnels, type Tunnels } from "./host/tunnels.ts";
import { keepNetwork, type KeptNetwork } from "./keep-network.ts";
import type { Edge } from "./edge/edge.ts";
import { observeNetworks } from "./network-metrics.ts";
import type { NetworkChange, NetworkPlane, NetworkReport, NetworkSupport } from "./network-plane.ts";
import { readRecords, writePeersRecord } from "./network-records.ts";
import type { Neighbors } from "./plan/neighbors.ts";
import { createNetworkState, type NetworkView } from "./plan/network-state.ts";
import type { ConnectionLimits } from "./plan/plan-filter.ts";
import { flowsOf, readTable } from "./router/read-router.ts";

export interface NetworkPlaneOptions {
  readonly nodeId: string;
  /** An IPv4 address of this machine, and its UDP ports. Undefined: it has no such address. */
  readonly tunnel: { readonly address: string | undefined; readonly vxlan: number; readonly wireGuard: number };
  readonly limits: ConnectionLimits;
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
  /** How often damage is looked for. Default 10 s. */
  readonly checkIntervalMs?: number;
}

const DEFAULT_CHECK_INTERVAL_MS = 10_000;

export function createNetworkPlane(options: NetworkPlaneOptions): NetworkPlane {
  const { nodeId, edge, tools: search, clock, telemetry, checkIntervalMs = DEFAULT_CHECK_INTERVAL_MS } = options;
  const { logger, tasks } = telemetry;
  const directory = join(options.runDir, "networks");
  const toolsIn = createNetworkTools(search, directory);
  const state = createNetworkState(nodeId);
  const networks = new Map<string, KeptNetwork>();
  /** Networks that are being removed. They still need their tunnels. */
  const leaving = new Map<KeptNetwork, Promise<void>>();
  const stopping = new AbortController();
  const hostChanged = createWakeSignal(clock);
  let updated = Promise.withResolvers<void>();
  let support: NetworkSupport | undefined;
  let privateKey: string | undefined;
  let hasHeardFromCluster = false;
  /** Created with the first network. */
  let active: ReturnType<typeof activate> | undefined;

  function activate() {
    const all = (): KeptNetwork[] => [...networks.values(), ...leaving.keys()];
    const tunnels = createTunnels({
      nodeId,
      port: options.tunnel.vxlan,
      privateKey,
      directory,
      search,
      toolsIn,
      logger,
      host: toolsIn(options.hostNamespacePath),
      neighbors: () => state.neighbors,
      isNeeded: (isEncrypted) => all().some(({ view }) => view.network.isEncrypted === isEncrypted),
    });
    const loop = keepHost(tunnels);
    loop.start(checkIntervalMs / 2);
    return { tunnels, metrics: observeNetworks(networks, telemetry, checkIntervalMs), loop };
  }

  function keepHost(tunnels: Tunnels): Repetition {
    let recorded: Neighbors | undefined;
    const intervalMs = checkIntervalMs / 2;
    const warning = "could not check the tunnels of private networks";
    const task = {
      name: "network_tunnels",
      warning,
      clock,
      backoff: intervalMs,
      wake: hostChanged,
      signal: stopping.signal,
    } as const;
    return tasks.repeat(task, async () => {
      const { neighbors } = state;
      if (neighbors !== recorded) await writePeersRecord(directory, neighbors);
      recorded = neighbors;
      await tunnels.check();
      return networks.size + leaving.size === 0 ? Infinity : intervalMs;
    });
  }

  function add(view: NetworkView): KeptNetwork {
    const { tunnels, metrics } = (active ??= activate());
    const { id, tunnelId } = view.network;
    const inTheWay = [...leaving].filter(
      ([{ view: old }]) => old.network.id === id || old.network.tunnelId === tunnelId,
    );
    const network = keepNetwork(view, {
      ...options,
      directory,
      tunnels,
      search,
      toolsIn,
      checkIntervalMs,
      logger,
      whenFree: Promise.all(inTheWay.map(([, removal]) => removal)).then(() => undefined),
      onApplied() {
        updated.resolve();
        updated = Promise.withResolvers();
      },
      onFailure: metrics.countFailure,
      tasks,
    });
    networks.set(id, network);
    return network;
  }

  function remove(network: KeptNetwork): void {
    const { id, name } = network.view.network;
    networks.delete(id);
    const removal = network
      .remove()
      .catch((error: unknown) => logger.warn(`network ${name}: could not be removed from this node`, {}, error))
      .finally(() => {
        leaving.delete(network);
        hostChanged.wake();
      });
    leaving.set(network, removal);
  }

  function update(change: NetworkChange): void {
    hasHeardFromCluster ||= change.isComplete;
    if (support?.kind !== "supported" || !hasHeardFromCluster || stopping.signal.aborted) return;
    const touched = [...state.apply(change)].map(([id, vmIds]) => ({ id, vmIds, view: state.view(id) }));
    edge?.update(change);
    for (const { id, view } of touched) {
      const network = networks.get(id);
      if (view === undefined && network !== undefined) remove(network);
    }
    for (const { id, vmIds, view } of touched) {
      if (view !== undefined) (networks.get(id) ?? add(view)).want(view, vmIds);
    }
    if (touched.some(({ vmIds }) => vmIds === "all")) hostChanged.wake();
  }

  function requireOpen(networkId: string) {
    const open = networks.get(networkId)?.open;
    if (open === undefined) throw new BlixardError("NETWORK_UNAVAILABLE", `${nodeId} does not have the network`);
    return open;
  }

  return {
    async start() {
      ({ support, privateKey } = await findSupport(options));
      if (support.kind === "unsupported") return support;
      await mkdir(directory, { recursive: true, mode: 0o700 });
      const left = [...state.apply(await readRecords(directory)).keys()].flatMap((id) => state.view(id) ?? []);
      await Promise.all(left.map((view) => telemetry.tracing.run(undefined, () => add(view).adopt())));
      hostChanged.wake();
      return support;
    },
    update: (change) => telemetry.tracing.run(undefined, () => update(change)),
    guests: connectGuests({
      networks,
      memberOf: state.member,
      edge,
      clock,
      nextUpdate: () => updated.promise,
      unsupported: () => (support?.kind === "unsupported" ? support.reason : undefined),
    }),
    onChecks: (listener) => edge?.onChecks(listener) ?? new DisposableStack(),
    async inspect(networkId) {
      const network = networks.get(networkId);
      await network?.settled();
      return network && networks.has(networkId) && !stopping.signal.aborted ? inspect(network, edge) : undefined;
    },
    probePath: async (networkId, target, signal) => requireOpen(networkId).paths.probe(target, signal),
    probePort: async (vmId, port, signal) => edge?.probePort(vmId, port, signal) ?? "silent",
    async stop() {
      stopping.abort();
      for (const network of networks.values()) if (hasHeardFromCluster && isUnused(network)) remove(network);
      await Promise.all([
        ...leaving.values(),
        ...networks.values().map((network) => network.letGo()),
        active?.loop.stop(),
      ]);
      active?.metrics[Symbol.dispose]();
      await active?.tunnels.check().catch(() => undefined);
      await Promise.all([active?.tunnels.letGo(), edge?.stop()]);
    },
  };
}

async function findSupport({ tunnel, tools, isRoot, dataDir, telemetry }: NetworkPlaneOptions) {
  const unsupported = (reason: string) => ({
    support: { kind: "unsupported", reason } as const,
    privateKey: undefined,
  });
  const host = await testHost(tools, isRoot);
  if ("reason" in host) return unsupported(host.reason);
  const { address } = tunnel;
  if (address === undefined) return unsupported("its API has no IPv4 address. Set network.tunnel_address.");
  // A node with a full disk must start.
  const warn = (error: unknown): undefined => {
    telemetry.logger.warn("cannot store a key for WireGuard", {}, error);
  };
  const keys = host.hasWireGuard ? await ensureWireGuardKeys(join(dataDir, "wireguard.json")).catch(warn) : undefined;
  const wireGuard = keys && { publicKey: keys.publicKey, port: tunnel.wireGuard };
  const endpoint = { address, port: tunnel.vxlan, wireGuard };
  return { support: { kind: "supported", endpoint } as const, privateKey: keys?.privateKey };
}

/** Nothing in it would go on without the daemon, which may never come back. */
function isUnused({ view, open }: KeptNetwork): boolean {
  const isPublished = view.services.values().some((one) => (one.published ?? one.floatingAddress) !== undefined);
  return !isPublished && (open?.router.taps.size ?? 0) === 0;
}

async function inspect({ view, open, problem }: KeptNetwork, edge: Edge | undefined): Promise<NetworkReport> {
  const ofEdge = await edge?.report(view.network.id);
  const cutOff = [...(open?.router.locals.values() ?? [])].filter(({ id }) => open?.router.lostTaps.has(tapNameOf(id)));
  return {
    problems: [
      ...(problem === undefined ? [] : [problem]),
      ...cutOff.map(({ name }) => `Another program has deleted the interface of ${name}. Restart the VM.`),
      ...(ofEdge?.problems ?? []),
    ],
    ...(open === undefined ? { flows: [], isTruncated: false } : flowsOf(await readTable(open.router.namespace))),
    paths: [...(open?.paths.reports.values() ?? [])],
    floatingServiceIds: ofEdge?.floatingServiceIds ?? [],
  };
}
