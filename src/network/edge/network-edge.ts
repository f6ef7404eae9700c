/** Turns what the cluster wants of one network into its programs and their journals. */
import { basename } from "node:path";
import { causeChain } from "#base/errors.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import {
  type NetworkMember,
  type NetworkPeer,
  type NetworkService,
  type PrivateNetwork,
} from "#model/network/network.ts";
import { planListeners } from "../publish/host-listener.ts";
import { type NetworkPrograms, openNetworkPrograms, type Program, type ProgramHost } from "./network-programs.ts";

export interface NetworkState {
  readonly network: PrivateNetwork;
  readonly members: ReadonlyMap<string, NetworkMember>;
  readonly services: ReadonlyMap<string, NetworkService>;
  readonly peers: ReadonlyMap<string, NetworkPeer>;
}

export interface NetworkEdge extends Pick<NetworkPrograms, "list"> {
  /** Until the first call, the programs keep what an earlier daemon has told them. */
  applyAll(state: NetworkState): void;
  /** Its cost does not depend on the number of members. */
  applyMember(state: NetworkState, vmId: string): void;
  findProblems(): Promise<readonly string[]>;
  /** The programs go on. */
  release(): Promise<void>;
}

export interface NetworkEdgeOptions {
  readonly dir: string;
  readonly namespacePath: string;
  readonly nodeId: string;
  readonly nodeAddress: string;
  readonly host: ProgramHost;
}

const RETRY_MS = 1_000;

export function openNetworkEdge(options: NetworkEdgeOptions): NetworkEdge {
  const { host } = options;
  const { clock } = host;
  const programs = openNetworkPrograms(options.dir, options.namespacePath, host);
  const isAdopted = programs.list().length > 0;

  const changed = createWakeSignal(clock);
  let commitProblem: string | undefined;
  let applied: PrivateNetwork | undefined;

  function applyMember({ members }: NetworkState, vmId: string): void {
    const member = members.get(vmId);
    const key = `vm ${vmId}`;
    const entry = member && ({ kind: "vm", id: vmId, name: member.name, address: member.address } as const);
    for (const { spec, journal } of programs.list()) {
      if (spec.role === "proxy") journal.set(key, member?.serviceIds.includes(spec.serviceId) ? entry : undefined);
    }
    changed.wake();
  }

  function applyAll(state: NetworkState): void {
    const { network, members, services, peers } = state;
    const wanted = [...[...services.values()].flatMap((service) => publish(options, programs, service, peers))];
    programs.keepOnly(wanted);
    const known = wanted.flatMap(({ journal }) => idsOf("vm", journal));
    for (const vmId of new Set([...known, ...members.keys()])) applyMember(state, vmId);
    applied = network;
    changed.wake();
  }

  async function commitChanges(): Promise<number> {
    try {
      if (applied !== undefined || isAdopted) await programs.commit();
      commitProblem = undefined;
      return Infinity;
    } catch (error) {
      commitProblem = `published services are not up to date: ${causeChain(error).join(": ")}`;
      throw error;
    }
  }

  const task = { subject: `network ${basename(options.dir)}`, clock };
  const warning = "cannot update the programs of a network";
  const loops = [
    host.tasks.repeat(
      { ...task, name: "network_programs", warning, isUrgent: true, backoff: RETRY_MS, wake: changed },
      commitChanges,
    ),
  ];
  for (const loop of loops) loop.start();
  return {
    list: () => programs.list(),
    applyAll,
    applyMember: (state, vmId) => (applied === undefined ? applyAll(state) : applyMember(state, vmId)),
    async findProblems() {
      const ofPrograms = programs.list().map(({ kept }) => kept?.problem());
      return [commitProblem, ...ofPrograms].filter((text) => text !== undefined);
    },
    async release() {
      await Promise.all(loops.map((loop) => loop.stop()));
      await programs.release();
    },
  };
}

/** Returns the programs that make the service reachable from outside. */
function publish(
  { nodeId, nodeAddress, host: { tools } }: NetworkEdgeOptions,
  programs: NetworkPrograms,
  service: NetworkService,
  peers: NetworkState["peers"],
): Program[] {
  const { id: serviceId, name: serviceName, ports, floatingAddress: address } = service;
  const proxies = ports
    .filter(({ protocol }) => protocol === "udp")
    .flatMap((port) =>
      planListeners(port, address).map((listener) => {
        const proxy = programs.want({ role: "proxy", serviceId, serviceName, listener });
        const { protocol, targetPort } = port;
        proxy.journal.set("settings", { kind: "settings", protocol, targetPort, source: nodeAddress });
        return proxy;
      }),
    );
  if (address === undefined) return proxies;
  const floating = programs.want({ role: "floating", serviceId, serviceName, address });
  const { journal } = floating;
  journal.set("settings", { kind: "settings", address, nodeId, proxyDir: proxies.at(-1)?.dir ?? "", tools });
  for (const id of new Set([...idsOf("peer", journal), ...peers.keys()])) {
    const peer = peers.get(id);
    journal.set(`peer ${id}`, peer && { kind: "peer", id, address: peer.address, isHealthy: peer.isHealthy });
  }
  return [...proxies, floating];
}

function idsOf(kind: "vm" | "peer", { entries }: Program["journal"]): string[] {
  return [...entries.values()].flatMap((entry) => (entry.kind === kind ? entry.id : []));
}
