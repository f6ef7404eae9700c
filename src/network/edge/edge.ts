/**
 * What the private networks of a node need besides the kernel: DNS, DHCP, health checks, egress, published services and
 * floating addresses. Each is a program that outlives the daemon. The daemon only tells them what the cluster wants, and
 * starts them again.
 *
 *   update ─► journals in RUN_DIR/edge/NETWORK/PROGRAM/ ─► programs ─► control sockets ─► checks, problems, metrics
 */
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { OwnPorts } from "#model/cluster/own-ports.ts";
import type { NetworkMember, NetworkPeer, NetworkService, PrivateNetwork } from "#model/network/network.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { openUserIds } from "#process/jail/user-ids.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { EgressGuard } from "../egress/egress-guard.ts";
import type { Changed, NetworkChange, NetworkPlane, NetworkReport } from "../network-plane.ts";
import { type EdgeNamespace, type AttachedNetworks, createAttachedNetworks } from "./attached-networks.ts";
import { observeEdge } from "./edge-metrics.ts";
import { type NetworkEdge, type NetworkState, openNetworkEdge } from "./network-edge.ts";
import { readCodeVersion, type ProgramHost } from "./network-programs.ts";

export interface Edge extends Pick<NetworkPlane, "update" | "onChecks" | "probePort" | "stop"> {
  /** The network's namespace is ready. Takes over the programs of an earlier daemon. Idempotent. */
  attach(namespace: EdgeNamespace): void;
  /** Ends the programs, which would keep the namespace alive. Idempotent. @throws errors of the file system */
  detach(networkId: string): Promise<void>;
  /** Whether the guest runs on this node. Only then is it checked. */
  setRunning(vmId: string, isRunning: boolean): void;
  report(networkId: string): Promise<Pick<NetworkReport, "problems" | "floatingServiceIds">>;
}

export interface EdgeOptions {
  readonly runDir: string;
  readonly nodeId: string;
  readonly tools: FindToolOptions;
  /** Default "qemu-system-x86_64". */
  readonly qemuBinary?: string;
  /** Undefined: nothing checks where guests connect. */
  readonly egressGuard: EgressGuard | undefined;
  /** No service gets them. */
  readonly ownPorts: readonly OwnPorts[];
  /** Tests set this. Default: a digest of the programs' code. */
  readonly codeVersion?: string;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, "logger" | "metrics" | "tasks">;
}

export function createEdge(options: EdgeOptions): Edge {
  const { nodeId, egressGuard } = options;
  const { logger, metrics } = options.telemetry;
  const networks = new Map<string, PrivateNetwork>();
  const members = new ByNetwork<NetworkMember>();
  const services = new ByNetwork<NetworkService>();
  const peers = new Map<string, NetworkPeer>();
  const running = new Set<string>();
  const listeners = new Set<Parameters<Edge["onChecks"]>[0]>();
  const signals = observeEdge(metrics, () =>
    [...networks.values()].map((network) => ({ network, programs: attached.get(network.id)?.list() ?? [] })),
  );
  const host = programHostOf(options, signals.countRestart);
  const attached: AttachedNetworks = createAttachedNetworks({
    edgeDir: join(options.runDir, "edge"),
    logger,
    open: ({ namespacePath, nodeAddress }, dir) =>
      openNetworkEdge({
        dir,
        namespacePath,
        nodeId,
        nodeAddress,
        host,
        isRunning: (vmId) => running.has(vmId),
        onChecks: (vmId, results) => listeners.forEach((listener) => listener(vmId, results)),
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
      apply(networks, change.networks, isComplete);
      apply(peers, change.peers, isComplete);
      const changedMembers = members.apply(change.members, isComplete);
      const changedServices = services.apply(change.services, isComplete);
      for (const [vmId, member] of change.members) if (member === undefined) running.delete(vmId);
      const whole = new Set(
        isEverything
          ? networks.keys()
          : [...change.networks.keys(), ...changedServices.map(({ networkId }) => networkId)],
      );
      for (const networkId of whole) withNetwork(networkId, (edge, state) => edge.applyAll(state));
      for (const { id, networkId } of changedMembers) {
        if (!whole.has(networkId)) withNetwork(networkId, (edge, state) => edge.applyMember(state, id));
      }
      if (isComplete) attached.removeUnknown(networks.keys());
    },
    attach: attached.attach,
    detach: (networkId) => attached.detach(networkId, (programDir) => egressGuard?.release(programDir)),
    setRunning(vmId, isRunning) {
      const member = members.get(vmId);
      if (isRunning) running.add(vmId);
      else running.delete(vmId);
      if (!isRunning) for (const edge of attached.list()) edge.endChecks(vmId);
      else if (member !== undefined) withNetwork(member.networkId, (edge, state) => edge.applyMember(state, vmId));
    },
    report: (networkId) => reportOf(attached.get(networkId)),
    onChecks(listener) {
      listeners.add(listener);
      return { [Symbol.dispose]: () => void listeners.delete(listener) };
    },
    async probePort(vmId, port, signal) {
      const member = members.get(vmId);
      const edge = attached.get(member?.networkId ?? "");
      if (member === undefined || edge === undefined) return "silent";
      return edge.probePort(member.address, port, signal).catch((cause: unknown) => {
        signal.throwIfAborted();
        throw new BlixardError("TOOL_FAILED", `cannot test port ${port} of VM ${member.name}`, {
          cause,
          hint: "`blixard network get` shows the problems of the network.",
        });
      });
    },
    async stop() {
      signals[Symbol.dispose]();
      await attached.releaseAll();
    },
  };
}

function programHostOf(options: EdgeOptions, onRestart: ProgramHost["onRestart"]): ProgramHost {
  return {
    ...options,
    qemuBinary: options.qemuBinary ?? "qemu-system-x86_64",
    codeVersion: options.codeVersion ?? readCodeVersion(),
    users: openUserIds("networkPrograms", join(options.runDir, "network-users")),
    logger: options.telemetry.logger,
    tasks: options.telemetry.tasks,
    onRestart,
  };
}

async function reportOf(edge: NetworkEdge | undefined): ReturnType<Edge["report"]> {
  const statuses = await Promise.all(
    (edge?.list() ?? []).map(async ({ spec, kept }) => ({ spec, status: await kept?.readStatus() })),
  );
  return {
    problems: [...(edge?.problems() ?? []), ...statuses.flatMap(({ status }) => status?.problems ?? [])],
    floatingServiceIds: statuses.flatMap(({ spec, status }) =>
      spec.role === "floating" && status?.counts["held"] === 1 ? [spec.serviceId] : [],
    ),
  };
}

function apply<Value>(values: Map<string, Value>, changed: Changed<Value>, isComplete: boolean): void {
  if (isComplete) values.clear();
  for (const [id, value] of changed) {
    if (value === undefined) values.delete(id);
    else values.set(id, value);
  }
}

/** Objects by their ID, and by their network. */
class ByNetwork<Value extends { readonly id: string; readonly networkId: string }> {
  readonly #all = new Map<string, Value>();
  readonly #byNetwork = new Map<string, Map<string, Value>>();

  get(id: string): Value | undefined {
    return this.#all.get(id);
  }

  of(networkId: string): ReadonlyMap<string, Value> {
    return this.#byNetwork.get(networkId) ?? new Map<string, Value>();
  }

  /** Returns the old and the new values of what has changed. */
  apply(changed: Changed<Value>, isComplete: boolean): readonly Value[] {
    if (isComplete) this.#byNetwork.clear();
    const before = [...changed.keys()].flatMap((id) => this.#all.get(id) ?? []);
    const after = [...changed.values()].filter((value) => value !== undefined);
    apply(this.#all, changed, isComplete);
    for (const { id, networkId } of before) {
      const values = this.#byNetwork.get(networkId);
      if (values?.delete(id) === true && values.size === 0) this.#byNetwork.delete(networkId);
    }
    for (const value of after)
      this.#byNetwork.getOrInsertComputed(value.networkId, () => new Map()).set(value.id, value);
    return [...before, ...after];
  }
}
