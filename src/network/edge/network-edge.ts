/** Turns what the cluster wants of one network into its programs and their journals. */
import { basename } from "node:path";
import * as z from "zod/mini";
import { causeChain } from "#base/errors.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import {
  domainOf,
  type NetworkMember,
  type NetworkPeer,
  type NetworkService,
  type PrivateNetwork,
} from "#model/network/network.ts";
import { egressAddresses } from "../egress/egress-link.ts";
import { guestMacAddress } from "../guest-interface.ts";
import { readHostResolver } from "../names/host-resolver.ts";
import { askProgram } from "../programs/control-socket.ts";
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
  /** It takes a few seconds if no name server answers. */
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
const SEARCH_DOMAINS_INTERVAL_MS = 2_000;
const NAMES_TIMEOUT_MS = 5_000;
const NO_NAMES =
  "Names outside the network do not resolve. Check that a name server in this host's /etc/resolv.conf answers.";

export function openNetworkEdge(options: NetworkEdgeOptions): NetworkEdge {
  const { host } = options;
  const { clock } = host;
  const programs = openNetworkPrograms(options.dir, options.namespacePath, host);
  const isAdopted = programs.list().length > 0;
  const responder = programs.want({ role: "responder" });

  const changed = createWakeSignal(clock);
  let commitProblem: string | undefined;
  let applied: PrivateNetwork | undefined;

  function applyMember({ members }: NetworkState, vmId: string): void {
    const member = members.get(vmId);
    const key = `vm ${vmId}`;
    const entry = member && ({ kind: "vm", id: vmId, name: member.name, address: member.address } as const);
    responder.journal.set(key, entry && { ...entry, macAddress: guestMacAddress(vmId) });
    for (const { spec, journal } of programs.list()) {
      if (spec.role === "proxy") journal.set(key, member?.serviceIds.includes(spec.serviceId) ? entry : undefined);
    }
    changed.wake();
  }

  function applyAll(state: NetworkState): void {
    const { network, members, services, peers } = state;
    writeSettings(responder, network, host);
    writeNames(responder, state);
    const wanted = [
      responder,
      ...(network.egress ? [programs.want({ role: "egress", ranges: network.egressRanges })] : []),
      ...[...services.values()].flatMap((service) => publish(options, programs, service, peers)),
    ];
    programs.keepOnly(wanted);
    const known = wanted.flatMap(({ journal }) => idsOf("vm", journal));
    for (const vmId of new Set([...known, ...members.keys()])) applyMember(state, vmId);
    applied = network;
    changed.wake();
  }

  async function commitChanges(): Promise<number> {
    try {
      if (applied !== undefined) writeSettings(responder, applied, host);
      if (applied !== undefined || isAdopted) await programs.commit();
      commitProblem = undefined;
      return applied?.egress === true ? SEARCH_DOMAINS_INTERVAL_MS : Infinity;
    } catch (error) {
      commitProblem = `names and published services are not up to date: ${causeChain(error).join(": ")}`;
      throw error;
    }
  }

  const resolvesOutside = (): Promise<boolean> =>
    askProgram(responder.dir, { kind: "reach" }, z.boolean(), AbortSignal.timeout(NAMES_TIMEOUT_MS)).catch(() => false);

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
      const ofNames = applied?.egress === true && !(await resolvesOutside()) ? NO_NAMES : undefined;
      const ofPrograms = programs.list().map(({ kept }) => kept?.problem());
      return [commitProblem, ...ofPrograms, ofNames].filter((text) => text !== undefined);
    },
    async release() {
      await Promise.all(loops.map((loop) => loop.stop()));
      await programs.release();
    },
  };
}

function writeSettings({ journal }: Program, { name, range, egress }: PrivateNetwork, { etcDir }: ProgramHost): void {
  const outside = egress && {
    upstream: egressAddresses.nameServer,
    searchDomains: readHostResolver(etcDir).searchDomains,
  };
  journal.set("settings", { kind: "settings", domain: domainOf(name), range, ...outside });
}

function writeNames({ journal }: Program, { services }: NetworkState): void {
  for (const id of new Set([...idsOf("service", journal), ...services.keys()])) {
    const service = services.get(id);
    journal.set(
      `service ${id}`,
      service?.address === undefined
        ? undefined
        : { kind: "service", id, name: service.name, address: service.address },
    );
  }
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

function idsOf(kind: "vm" | "service" | "peer", { entries }: Program["journal"]): string[] {
  return [...entries.values()].flatMap((entry) => (entry.kind === kind ? entry.id : []));
}
