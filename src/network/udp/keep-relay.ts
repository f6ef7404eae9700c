/** Keeps the node's relay of UDP (`relay.ts`) for as long as a UDP port is published. */
import { messageWithHint } from "#base/errors.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { networkProgramUp, networkPublishedConnections } from "#gen/telemetry/metrics.ts";
import { type OwnPorts, whyReserved } from "#model/cluster/own-ports.ts";
import { isAlive } from "#process/identity.ts";
import { readProcesses } from "#process/keeper/program-directory.ts";
import type { Observer } from "#telemetry/port.ts";
import type { ListenerFault } from "#model/network/host-listener.ts";
import { createNetworkTools } from "../host/network-tools.ts";
import type { EdgeLinks } from "../links/edge-links.ts";
import { openOwnProgram, ownProgramDirOf, type OwnProgramHost } from "../programs/own-program.ts";
import { findObstacle, listenOnHost } from "./host-sockets.ts";
import { keyOf, type UdpPort } from "./plan-udp-ports.ts";
import { type RelayedPort, relayStatusSchema, udpResults } from "./relay-protocol.ts";

export interface UdpRelay {
  /** `plan` is called later, and once for several updates. Until the first one, the relay keeps its earlier ports. */
  update(plan: () => readonly UdpPort[]): void;
  /** Undefined: the port is not wanted, or was not tried yet. */
  listenerState(port: { hostAddress: string; hostPort: number }): "open" | ListenerFault | undefined;
  problemsOf(networkId: string): readonly string[];
  /** The relay goes on. */
  stop(): Promise<void>;
}

export interface UdpRelayOptions extends OwnProgramHost {
  readonly links: EdgeLinks;
  /** No service gets them. */
  readonly ownPorts: readonly OwnPorts[];
}

/** A port that was taken may be free by then. */
const RETRY_MS = 2_000;
/** The version of a relay has this word if its sockets can be shared with a new one. */
const SHARES_PORTS = "reuseport";

export function keepUdpRelay(options: UdpRelayOptions): UdpRelay {
  const { runDir, links, clock } = options;
  const program = openOwnProgram<readonly RelayedPort[]>("udp", "the relay of UDP", options);
  const hostTools = createNetworkTools(options.tools)(undefined);
  const wake = createWakeSignal(clock);
  let plan = (): readonly UdpPort[] => program.readSettings() ?? [];
  let wanted: readonly UdpPort[] = [];
  let obstacles: ReadonlyMap<UdpPort, string> = new Map();
  let openKeys: ReadonlySet<string> = new Set();
  let failure: string | undefined;

  /** The version of a process names its ports. */
  function readOwnKeys(): ReadonlySet<string> {
    const running = readProcesses(ownProgramDirOf(runDir, "udp")).filter(({ identity }) => isAlive(identity));
    return new Set(running.flatMap(({ version }) => version.split(" ")));
  }

  async function findObstacles(ports: readonly UdpPort[]): Promise<ReadonlyMap<UdpPort, string>> {
    const found = new Map<UdpPort, string>();
    // A relay that has crashed may be starting at this moment.
    const ownKeys = openKeys.union(readOwnKeys());
    const seenKeys = new Set<string>();
    for (const port of ports) {
      const key = keyOf(port);
      const obstacle =
        whyReserved(options.ownPorts, { protocol: "udp", hostPort: port.port }) ??
        (seenKeys.has(key) ? "another service has the port" : undefined) ??
        (await findObstacle(port, ownKeys));
      seenKeys.add(key);
      if (obstacle !== undefined) found.set(port, obstacle);
    }
    return found;
  }

  /** Resolves with whether the relay has exactly these ports. */
  async function relay(ports: readonly UdpPort[]): Promise<boolean> {
    if (ports.length === 0) {
      await program.remove();
      await links.release("udp");
      return true;
    }
    const { namespacePath, namespaceId, sources } = await links.hold(
      "udp",
      ports.map(({ networkId }) => networkId),
    );
    program.writeSettings(ports.map((port) => ({ ...port, source: sources.get(port.networkId)?.client ?? "" })));
    const keys = ports.map(keyOf);
    // Node.js sets SO_REUSEADDR on each socket that it is given.
    const rules = { network: { namespacePath }, ignoresAddressReuse: true };
    const kept = program.run([SHARES_PORTS, namespaceId, ...keys.toSorted()].join(" "), (start) =>
      listenOnHost(ports, hostTools, (onChannel) => start(rules, { onChannel })),
    );
    return kept.settled();
  }

  async function pass(): Promise<number> {
    const ports = plan();
    const running = readOwnKeys();
    if (running.size > 0 && !running.has(SHARES_PORTS)) await program.remove();
    obstacles = await findObstacles(ports);
    wanted = ports;
    const usable = ports.filter((port) => !obstacles.has(port));
    const isDone = await relay(usable).catch((error: unknown) => {
      failure = `published UDP ports are not up to date: ${messageWithHint(error)}`;
      throw error;
    });
    failure = undefined;
    openKeys = isDone ? new Set(usable.map(keyOf)) : readOwnKeys();
    return ports.length === 0 ? Infinity : RETRY_MS;
  }

  function problemOf(port: UdpPort): string | undefined {
    const obstacle = obstacles.get(port);
    if (obstacle === undefined) return failure ?? program.problem();
    const fix = "Free the port, or publish the service at another one. The node keeps trying.";
    return `service ${port.serviceName} cannot listen on ${keyOf(port)}/udp: ${obstacle}. ${fix}`;
  }

  async function collect(observer: Observer): Promise<void> {
    const status = await program.readStatus(relayStatusSchema);
    for (const [first, ...others] of Map.groupBy(wanted, ({ networkId }) => networkId).values()) {
      if (first === undefined) continue;
      const isUp = [first, ...others].every((port) => problemOf(port) === undefined);
      observer.observe(networkProgramUp, Number(isUp), { ...networkOf(first), "blixard.network.program": "udp" });
    }
    for (const port of wanted) {
      const found = status?.[keyOf(port)];
      if (found?.serviceId !== port.serviceId) continue;
      const ofPort = { "blixard.service.name": port.serviceName, "blixard.network.published.address": keyOf(port) };
      for (const result of udpResults) {
        const attributes = { ...networkOf(port), ...ofPort, "blixard.network.published.result": result };
        observer.observe(networkPublishedConnections, found.counts[result] ?? 0, attributes, found.startTimeMs);
      }
    }
  }

  const metrics = [networkProgramUp, networkPublishedConnections];
  const signals = options.metrics.observeGroup({
    name: "udp_relay",
    metrics,
    intervalMs: 5_000,
    timeoutMs: 10_000,
    collect,
  });
  const warning = "cannot update the published UDP ports; trying again";
  const loop = options.tasks.repeat({ name: "udp_relay", warning, clock, backoff: RETRY_MS, wake }, pass);
  loop.start();

  return {
    update(next) {
      plan = next;
      wake.wake();
    },
    listenerState({ hostAddress, hostPort }) {
      const found = wanted.find(({ address, port }) => address === hostAddress && port === hostPort);
      if (found !== undefined && openKeys.has(keyOf(found))) return "open";
      const problem = found && problemOf(found);
      return found && problem !== undefined ? { cause: obstacles.get(found) ?? problem, problem } : undefined;
    },
    problemsOf: (id) => [...new Set(wanted.flatMap((port) => (port.networkId === id ? (problemOf(port) ?? []) : [])))],
    async stop() {
      signals[Symbol.dispose]();
      await loop.stop();
      await program.release();
    },
  };
}

function networkOf({ project, networkName }: UdpPort) {
  return { "blixard.project.name": project, "blixard.network.name": networkName };
}
