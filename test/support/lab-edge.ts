/** Runs the edge of a node (src/network/edge) in a process in the namespace of a lab's machine, as a daemon would. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import * as metrics from "#gen/telemetry/metrics.ts";
import { createEdge, type Edge, type EdgeOptions } from "#network/edge/edge.ts";
import { floatingPortsOf } from "#model/network/egress.ts";
import type { NetworkPeer } from "#model/network/network.ts";
import { createEgressGuard } from "#network/egress/egress-guard.ts";
import type { NetworkChange } from "#network/network-plane.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createMemoryTelemetry, type MemorySeries } from "./memory-telemetry.ts";
import { labTools } from "./network-lab.ts";

export interface LabEdge extends Edge {
  series(metric: keyof typeof metrics): Promise<readonly MemorySeries[]>;
}

export const STORE_PORTS = { protocol: "tcp", first: 7002, last: 7002, purpose: "the store" } as const;

export const LAB_PROXY = {
  http: { hostAddress: "0.0.0.0", hostPort: 80 },
  https: { hostAddress: "0.0.0.0", hostPort: 443 },
  maxConnections: 16_384,
  maxRequestRate: 10_000_000,
};

type Settings = Pick<EdgeOptions, "runDir" | "etcDir" | "nodeId" | "codeVersion">;
type Listener = Parameters<Edge["onChecks"]>[0];
type Reply = { id: number; result?: unknown; error?: unknown } | { checks: Parameters<Listener> };

export function startLabEdge(machinePath: string, settings: Settings): LabEdge {
  const command = [`--net=${machinePath}`, process.execPath, import.meta.filename, JSON.stringify(settings)];
  const child = spawn("nsenter", command, {
    stdio: ["ignore", "inherit", "inherit", "ipc"],
    serialization: "advanced",
  });
  const calls: PromiseWithResolvers<never>[] = [];
  const listeners = new Set<Listener>();
  child.on("message", (reply: Reply) => {
    if ("checks" in reply) for (const listener of listeners) listener(...reply.checks);
    else if (reply.error === undefined) calls[reply.id]?.resolve(reply.result as never);
    else calls[reply.id]?.reject(reply.error);
  });
  const ended = once(child, "exit").then(() => {
    throw new Error(`the edge of ${settings.nodeId} has ended with ${child.exitCode ?? child.signalCode}`);
  });
  ended.catch(() => undefined);
  function call(method: string, ...args: readonly unknown[]): Promise<never> {
    const reply = Promise.withResolvers<never>();
    child.send({ id: calls.push(reply) - 1, method, args });
    return Promise.race([reply.promise, ended]);
  }
  /** The answers that nobody else waits for. A stop must not kill the process before it has given them. */
  const notices: Promise<never>[] = [];
  const notify = (method: string, ...args: readonly unknown[]): void => void notices.push(call(method, ...args));
  return {
    readTraffic: async () => undefined,
    listRecentRequests: () => [],
    update: (change) => notify("update", change),
    attach: (namespace) => notify("attach", namespace),
    setRunning: (vmId, isRunning) => notify("setRunning", vmId, isRunning),
    setBlocked: (networkId, nodeIds) => notify("setBlocked", networkId, nodeIds),
    detach: (networkId) => call("detach", networkId),
    listenerState: (port) => call("listenerState", port),
    report: (networkId) => call("report", networkId),
    readAddressDrains: () => call("readAddressDrains"),
    usesOf: (networkId, vmAddress) => call("usesOf", networkId, vmAddress),
    series: (metric) => call("series", metric),
    onChecks(listener) {
      listeners.add(listener);
      return { [Symbol.dispose]: () => void listeners.delete(listener) };
    },
    async stop() {
      if (!child.connected) return;
      await Promise.all(notices);
      await call("stop");
      child.kill("SIGKILL");
      await once(child, "close");
    },
  };
}

if (import.meta.main) {
  const telemetry = createMemoryTelemetry();
  const [settings, clock] = [JSON.parse(process.argv[2] ?? "") as Settings, createSystemClock()];
  const egressGuard = createEgressGuard({ ...settings, ...telemetry, tools: labTools, isRoot: true, clock });
  const edge = createEdge({
    ...settings,
    proxy: LAB_PROXY,
    egressGuard,
    ownPorts: [STORE_PORTS],
    tools: labTools,
    clock,
    telemetry,
  });
  const peers = new Map<string, NetworkPeer | undefined>();
  const floating = new Map<string, ReturnType<typeof floatingPortsOf>>();
  let followed = Promise.resolve();
  edge.onChecks((...checks) => process.send?.({ checks }));
  const methods = {
    ...edge,
    async update(change: NetworkChange) {
      edge.update(change);
      if (change.peers.size + change.services.size === 0) return;
      for (const [id, service] of change.services) floating.set(id, service ? floatingPortsOf(service) : []);
      for (const [id, peer] of change.peers) peers.set(id, peer);
      const nodes = [...peers.values()].filter((peer) => peer !== undefined);
      const [nodeAddresses, tunnelPorts] = [nodes.map(({ address }) => address), nodes.map(({ port }) => port)];
      followed = followed.then(() =>
        egressGuard.follow({ nodeAddresses, tunnelPorts, servedPorts: [...floating.values()].flat() }),
      );
      await followed;
    },
    stop: () => edge.stop().then(egressGuard.stop),
    async series(metric: keyof typeof metrics) {
      await telemetry.collect();
      return telemetry.series({ ...metrics }[metric] as typeof metrics.networkDnsQueries);
    },
  } as unknown as Record<string, (...args: unknown[]) => unknown>;
  process.on("message", ({ id, method, args }: { id: number; method: string; args: unknown[] }) => {
    Promise.try(() => methods[method]?.(...args)).then(
      (result) => process.send?.({ id, result }),
      (error: unknown) => process.send?.({ id, error }),
    );
  });
  process.once("disconnect", () => process.exit());
}
