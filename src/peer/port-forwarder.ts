/**
 * Forwards published ports of VMs on other nodes. It listens on the same address and port as the VM's own node, and
 * forwards each connection to that node.
 *
 * VMs on this node take precedence. Ports that they publish are not forwarded, and `makeWay` frees them before the
 * guest starts, so that a VM can always move here.
 */
import { createServer, type Server } from "node:net";
import type { ControlPlane } from "#agent/control-plane.ts";
import { peerPortCount } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { type OwnPorts, whyReserved } from "#model/cluster/own-ports.ts";
import type { PortRoute } from "#model/vm/port-route.ts";
import { portsCollide, type PublishedPort } from "#model/vm/vm-network.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { PeerConnections } from "./peer-connections.ts";
import { createPortCarrier, type PortCarrierLimits, type PortConnection } from "./port-carrier.ts";

export interface PortForwarderOptions {
  readonly nodeId: string;
  readonly peers: Pick<PeerConnections, "openTunnel">;
  readonly watchRoutes: ControlPlane["watchPortRoutes"];
  /** Ports that VMs on this node publish, running or not. */
  readonly ownPorts: () => readonly PublishedPort[];
  /** Ports that this node itself needs, now or later. */
  readonly reservedPorts: readonly OwnPorts[];
  /**
   * Returns whether another node (by the `host:port` of its API) runs on this machine. Its guests' ports are then
   * available here already.
   */
  readonly isSameMachine: (address: string) => boolean;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly limits?: Partial<PortCarrierLimits>;
}

export interface PortForwarder {
  start(): void;
  /** Resolves when nothing listens on these ports. Open connections continue. */
  makeWay(ports: readonly PublishedPort[]): Promise<void>;
  stop(): Promise<void>;
}

export const forwardedPortLimits: PortCarrierLimits = { connections: 4096, connectionsPerPort: 1024 };
/** Delay before retrying a port that was in use, or a broken watch. */
const RETRY_MS = 5_000;

interface Forward {
  route: PortRoute;
  readonly server: Server;
  readonly connections: Set<PortConnection>;
  /** Resolves with whether it listens. */
  readonly opened: Promise<boolean>;
  state: "opening" | "listening" | "unavailable";
}

export function createPortForwarder(options: PortForwarderOptions): PortForwarder {
  const { telemetry, clock } = options;
  const { metrics, logger, tasks } = telemetry;
  const carry = createPortCarrier(options.peers, { ...forwardedPortLimits, ...options.limits }, telemetry);
  const shown = {
    listening: metrics.bind(peerPortCount, { "blixard.peer.port.state": "listening" }),
    unavailable: metrics.bind(peerPortCount, { "blixard.peer.port.state": "unavailable" }),
  };
  const forwards = new Map<string, Forward>();
  /** Ports that were reported as in use, to log this only once. */
  const complained = new Set<string>();
  let routes: readonly PortRoute[] = [];

  function reconcile(): void {
    const routesByKey = selectRoutes(options, routes);
    for (const [key, forward] of forwards) {
      const route = routesByKey.get(key);
      if (route === undefined || forward.state === "unavailable")
        tasks.run({ name: "forwarded_ports" }, () => close(key, forward));
      else follow(forward, route);
    }
    for (const [key, route] of routesByKey) if (!forwards.has(key)) open(key, route);
    for (const key of complained) if (!routesByKey.has(key)) complained.delete(key);
  }

  function open(key: string, route: PortRoute): void {
    const server = createServer({ allowHalfOpen: true, noDelay: true, pauseOnConnect: true });
    const opened = Promise.withResolvers<boolean>();
    const forward: Forward = { route, server, connections: new Set(), opened: opened.promise, state: "opening" };
    const settle = (state: "listening" | "unavailable"): void => {
      if (forward.state !== "opening") return;
      forward.state = state;
      shown[state].add(1);
      opened.resolve(state === "listening");
    };
    forwards.set(key, forward);
    server.on("connection", (client) => carry(client, forward.route, forward.connections));
    server.on("error", (error) => {
      settle("unavailable");
      if (complained.has(key)) return;
      complained.add(key);
      logger.warn(
        `port ${key} of VM ${route.vmName} does not answer on this node`,
        { "blixard.vm.id": route.vmId },
        error,
      );
    });
    server.listen({ host: route.hostAddress, port: route.hostPort }, () => {
      complained.delete(key);
      settle("listening");
    });
  }

  async function close(key: string, forward: Forward): Promise<void> {
    if (forwards.get(key) === forward) forwards.delete(key);
    const isListening = await forward.opened;
    shown[isListening ? "listening" : "unavailable"].add(-1);
    // It stops listening immediately. Its callback would wait for open connections.
    if (isListening) forward.server.close();
  }

  // No warning: the last routes stay valid, and heartbeats report problems with servers.
  const task = { name: "forwarded_ports", clock, backoff: RETRY_MS } as const;
  const following = tasks.repeat(task, async (signal, onProgress) => {
    for await (const next of options.watchRoutes(signal)) {
      routes = next;
      reconcile();
      onProgress();
    }
    return RETRY_MS;
  });
  /** Ports can become free without a notification, when other programs end or VMs leave. */
  const lookingAgain = tasks.repeat(task, async () => {
    reconcile();
    return RETRY_MS;
  });

  return {
    start() {
      following.start();
      lookingAgain.start();
    },
    async makeWay(ports) {
      const inTheWay = [...forwards].filter(([, { route }]) =>
        ports.some((port) => portsCollide({ ...route, protocol: "tcp" }, port)),
      );
      await Promise.all(inTheWay.map(([key, forward]) => close(key, forward)));
    },
    async stop() {
      await Promise.all([following.stop(), lookingAgain.stop()]);
      for (const { connections } of forwards.values()) for (const connection of connections) connection.reset();
      await Promise.all([...forwards].map(([key, forward]) => close(key, forward)));
    },
  };
}

/** Selects the routes that this node forwards, by their address and port. */
function selectRoutes(options: PortForwarderOptions, routes: readonly PortRoute[]): ReadonlyMap<string, PortRoute> {
  const own = options.ownPorts();
  const elsewhere = routes.filter(
    (route) =>
      route.nodeId !== options.nodeId &&
      whyReserved(options.reservedPorts, { ...route, protocol: "tcp" }) === undefined &&
      !options.isSameMachine(route.nodeAddress) &&
      !own.some((port) => portsCollide({ ...route, protocol: "tcp" }, port)),
  );
  return new Map(elsewhere.map((route) => [keyOf(route), route]));
}

/** Close these connections, because the guest at the old place has ended. */
function follow(forward: Forward, route: PortRoute): void {
  forward.route = route;
  for (const connection of forward.connections) if (connection.epoch < route.epoch) connection.reset();
}

function keyOf({ hostAddress, hostPort }: PortRoute): string {
  return `${hostAddress}:${hostPort}`;
}
