/**
 * The nftables table in the namespace of a network. Pure.
 *
 *   packet ─► is the source genuine? ─► limits ─► service address? ─► route ─► may the connection exist? ─► out
 *
 * The node of a connection's target decides, with the same answers as `planConnection`. It judges the connection, not
 * the packet, so the rules apply in both directions. The verdict is kept in the connection's mark, together with a
 * generation. Every change begins a new generation, so the next packet of each connection is judged again. That ends
 * connections whose permission is gone, in the transaction that removes it.
 *
 * The usual way, accepting established connections and deleting their entries after a change, must act on both nodes,
 * and the next packet can revive the connection.
 *
 * A guest that calls a published address of its own network is a client outside, because applications call their own
 * public URL. It needs egress, because a sealed guest must not gain what the rules give to outsiders.
 */
import { createHash } from "node:crypto";
import { gatewayOf } from "#model/address-range.ts";
import { entrancesOf } from "#model/network/egress.ts";
import type {
  NetworkRule,
  NetworkService,
  PortRange,
  PrivateNetwork,
  Selector,
  ServicePort,
} from "#model/network/network.ts";
import { EGRESS_IDS } from "../egress-users.ts";
import { CHECK_SOURCES, CLIENT_SOURCES, LINK_GROUP, OWN_TTL, RESET_SOURCE } from "./plan-edge-links.ts";
import type { NetworkView } from "./network-state.ts";
import { INNER_RANGE, type Neighbor } from "./neighbors.ts";
import { dnsLimits, egressLink, gatewayTable } from "./plan-gateway.ts";
import { gatewayAliasesOf, insideOf } from "./plan-user-network.ts";

export const TUNNEL = "blixard-vx";
/** Interface group of the guests' taps. */
export const GUEST_GROUP = 1;
/** The kernel of every node returns what other nodes send to this UDP port. */
export const PROBE_PORT = 7;
/** This limit applies to allowed flows, and to refused ones. */
export const MAXIMUM_FLOWS = 4_096;

/**
 * Limits on the connections that one VM opens. The kernel's table for a network is finite, and all its VMs share it.
 */
export interface ConnectionLimits {
  readonly maxConnections: number;
  /** New connections per second. Twice as many may come at once. */
  readonly maxConnectionRate: number;
}

/** The kernel walks a list of a VM's connections for each new one, so they are spread over several lists. */
const CONNECTION_LISTS = 64;
/** Each connection to the outside is a socket of the host, in one program for all guests of the network. */
export const MAXIMUM_EGRESS_CONNECTIONS = 2_048;
/** That program keeps the socket of a UDP flow for 4 minutes, unless it is DNS. The kernel forgets the flow sooner. */
export const EGRESS_UDP_FLOWS = "5/second burst 1000 packets";

const FROM_GUEST = `iifgroup ${GUEST_GROUP}`;
const FROM_TUNNEL = `iifname "${TUNNEL}"`;
const FROM_EGRESS = `iifname "${egressLink.name}"`;
const FROM_LINK = `iifgroup ${LINK_GROUP}`;
const TCP_OR_UDP = "meta l4proto { tcp, udp }";
/** The two ends of a connection, whichever way the packet goes. For a service, the target is the chosen VM. */
const SOURCE = "ct original ip saddr";
const TARGET = "ct reply ip saddr";
/** The address that the source has called. */
const CALLED = "ct original ip daddr";

const FLOWS = `type ipv4_addr . ipv4_addr . inet_proto . inet_service; flags dynamic, timeout; timeout 5m; size ${MAXIMUM_FLOWS}; counter`;
const PORTS = "type ipv4_addr . inet_proto . inet_service";
const BY_GUEST = "flags dynamic, timeout; size 65535";

/** Sets that packets fill. They outlast changes. */
export const trafficSets = {
  ...gatewayTable.trafficSets,
  allowed_flows: FLOWS,
  refused_flows: FLOWS,
  spoofed: `type ifname; ${BY_GUEST}; timeout 1h; counter`,
  limited: `type ifname; ${BY_GUEST}; timeout 1h; counter`,
  refused: `type ipv4_addr; ${BY_GUEST}; timeout 1h; counter`,
  connection_rates: `type ifname; ${BY_GUEST}; timeout 1m`,
  request_rates: `type ifname; ${BY_GUEST}; timeout 1m`,
  egress_rates: `type ifname; ${BY_GUEST}; timeout 5m`,
  open_egress: "type ifname; flags dynamic; size 65535",
  open_connections: "type ifname . mark; flags dynamic; size 65535",
  /** A VM that has just arrived, and the node that it has left. That node passes on what others still send to it. */
  relays: "type ipv4_addr . ether_addr; flags timeout",
  /** A VM, and a node that has lost it and may still run its old guest. Not even a relay lets that guest through. */
  lost_homes: "type ipv4_addr . ether_addr; flags timeout",
  /** Ports that have just left `open_ports`. A proxy that has not heard of that yet would lose its requests. */
  closing_ports: `${PORTS}; flags timeout`,
};

const fixedSets = {
  ...gatewayTable.fixedSets,
  /** Each address, and the node that may send with it. */
  homes: "type ipv4_addr . ether_addr",
  /** VMs for which this node decides. */
  local: "type ipv4_addr",
  /** VMs of this node that neither arrive nor leave. If one has no route, its guest has stopped. */
  settled: "type ipv4_addr",
  /** Each local address twice. nftables cannot compare two fields of a packet. */
  hairpins: "type ipv4_addr . ipv4_addr",
  /** Local VMs that a rule names as its target. */
  protected: "type ipv4_addr",
  /** Ports of local VMs to which the proxies carry clients. */
  open_ports: PORTS,
  services: "type ipv4_addr",
  /** The addresses of all nodes, outside the network. */
  hosts: "type ipv4_addr",
};

export interface SetElement {
  readonly set: string;
  readonly value: string;
}

export interface Filter {
  /** Rules by chain. */
  readonly chains: ReadonlyMap<string, readonly string[]>;
  /** Declarations of the sets that the node fills. */
  readonly sets: ReadonlyMap<string, string>;
  readonly counters: readonly string[];
  /** The elements of sets, apart from those of members. */
  readonly elements: readonly SetElement[];
}

export interface FilterOptions {
  readonly self: Neighbor;
  readonly limits: ConnectionLimits;
  /** The generation is never 0. */
  readonly generation: number;
  /** Addresses of the VMs that get the new connections of a service. */
  readonly targetsOf: (service: NetworkService) => readonly string[];
}

/** A filter chain costs CPU time for every packet, so there are few. A NAT chain sees only a connection's first packet. */
export const hooks: Readonly<Record<string, string>> = {
  ...gatewayTable.hooks,
  // This runs before fragments are put together. Afterwards, a forged one would be part of another guest's packet.
  sources: "type filter hook prerouting priority -450; policy accept",
  first_packets: "type nat hook prerouting priority dstnat; policy accept",
  // A missing route also refuses, but the kernel sends only one such error per second.
  dead_ends: "type filter hook prerouting priority filter; policy accept",
  node_to_services: "type nat hook output priority -100; policy accept",
  new_sources: "type nat hook postrouting priority srcnat; policy accept",
  forward: "type filter hook forward priority filter; policy drop",
  input: "type filter hook input priority filter; policy drop",
  output: "type filter hook output priority filter; policy drop",
};

export function planFilter(view: NetworkView, { self, limits, generation, targetsOf }: FilterOptions): Filter {
  const { range } = view.network;
  const gateway = gatewayOf(range);
  const rules = [...view.rules.values()];
  const services = [...view.services.values()];
  const aliases = gatewayAliasesOf(view.network);
  const inside = services.filter((one): one is NetworkService & { address: string } => one.address !== undefined);
  const selectors = selectorsOf(view);
  const chains = {
    ...sourceChains(view.network, self, limits),
    ...hookChains(gateway, view.network, self),
    ...outsideChains(view),
    ...gatewayTable.chains,
    ...linkChains(range),
    // Every node can send into every network, also one that has none of its VMs.
    from_node: [
      ...["open_ports", "closing_ports"].map((set) => `ip daddr . meta l4proto . th dport @${set} return`),
      "goto refuse",
    ],
    ...verdictChains(generation),
    rules: [
      `${SOURCE} ${gateway} return`,
      ...rules.flatMap((rule) => linesOfRule(rule, range)),
      `${TARGET} @protected goto refuse`,
    ],
    refuse: [
      `ct direction original update @refused { ${TARGET} } jump record_refused`,
      // This may be a packet of an allowed connection that this node has not seen begin.
      "ct state new tcp flags & (syn | ack) != syn drop",
      "meta l4proto tcp reject with tcp reset",
      "reject with icmp type admin-prohibited",
    ],
    nobody: ["meta l4proto tcp reject with tcp reset", "reject"],
    record_allowed: recordFlow("allowed_flows"),
    record_refused: recordFlow("refused_flows"),
    services: [
      ...inside.flatMap((service) =>
        service.ports.map(
          (one) => `ip daddr ${service.address} ${one.protocol} dport ${one.port} goto ${chainOf(service, one)}`,
        ),
      ),
      ...linesOfGroups(inside),
      ...aliases.map((address) => `ip daddr ${address} dnat to ${gateway}`),
      `icmp type echo-request dnat to ${gateway}`,
    ],
    ...Object.fromEntries(services.flatMap((service) => Object.entries(serviceChains(service, targetsOf(service))))),
  };
  const others = [...view.neighbors.values()].filter(({ id }) => id !== self.id);
  const hosts = new Set(view.neighbors.values().flatMap(({ hostAddresses }) => hostAddresses));
  return {
    chains: new Map(Object.entries(chains)),
    sets: new Map([...Object.entries(fixedSets), ...selectors.keys().map((set) => [set, "type ipv4_addr"] as const)]),
    counters: [...gatewayTable.counters, ...rules.map(counterOf)],
    elements: [
      ...others.map(({ innerAddress, macAddress }) => ({ set: "homes", value: `${innerAddress} . ${macAddress}` })),
      ...aliases.map((value) => ({ set: "services", value })),
      ...inside.map(({ address }) => ({ set: "services", value: address })),
      ...hosts.values().map((value) => ({ set: "hosts", value })),
    ],
  };
}

/** Returns the selectors by the name of the set that has the selected members. */
export function selectorsOf(view: NetworkView): ReadonlyMap<string, Selector> {
  const ofRules = view.rules.values().flatMap(({ from, to }) => (from === "outside" ? [to] : [from, to]));
  return new Map(ofRules.map((terms) => [setOf(terms), terms]));
}

type TargetPort = Pick<ServicePort, "protocol" | "targetPort">;
export type OpenPort = TargetPort & { readonly selector: Selector };

/** Returns the ports of VMs to which the nodes' proxies carry clients. */
export function openPortsOf({ services, routes }: NetworkView): readonly OpenPort[] {
  const published = services
    .values()
    .flatMap((service) => entrancesOf(service).map((port) => ({ ...port, selector: service.selector })));
  const routed = routes.values().flatMap(({ serviceId, targetPort }) => {
    const selector = services.get(serviceId)?.selector;
    return selector === undefined ? [] : [{ protocol: "tcp", targetPort, selector } as const];
  });
  return [...published, ...routed];
}

export type Chains = Readonly<Record<string, readonly string[]>>;

const notIn = (addresses: readonly string[]): string => `!= { ${addresses.join(", ")} }`;
const toOutside = (network: PrivateNetwork): string => `ip daddr ${notIn([...insideOf(network), "255.255.255.255"])}`;

function sourceChains(network: PrivateNetwork, { innerAddress }: Neighbor, limits: ConnectionLimits): Chains {
  const { range } = network;
  const turnAround = `ip daddr set ip saddr ip saddr set ${innerAddress} udp dport set udp sport udp sport set ${PROBE_PORT}`;
  const rate = `${limits.maxConnectionRate}/second burst ${2 * limits.maxConnectionRate} packets`;
  const each = Math.ceil(limits.maxConnections / CONNECTION_LISTS);
  return {
    sources: [`${FROM_GUEST} goto from_guest`, `${FROM_TUNNEL} goto from_tunnel`, `${FROM_EGRESS} goto egress_errors`],
    from_guest: [
      "ip saddr 0.0.0.0 udp dport 67 accept",
      "fib saddr . iif oif missing goto forged",
      // Only the node answers DHCP clients.
      "udp dport 68 goto forged",
    ],
    // Two rules, because an update that fails ends its rule.
    forged: ["update @spoofed { iifname }", "drop"],
    from_tunnel: [
      "ip saddr . ether saddr != @homes jump relayed",
      // Nearly all packets end here, and need no lookup of their route.
      "ip daddr @settled accept",
      `ip daddr ${innerAddress} ip saddr != ${range} udp dport ${PROBE_PORT} ${turnAround}`,
      `fib daddr oifname "${TUNNEL}" notrack`,
    ],
    relayed: ["ip daddr . ether saddr != @relays drop", "ip saddr . ether saddr @lost_homes drop"],
    new_connection: [
      `update @connection_rates { iifname limit rate over ${rate} } goto over_limit`,
      `meta mark set numgen inc mod ${CONNECTION_LISTS} add @open_connections { iifname . meta mark ct count over ${each} } goto over_limit`,
      "meta mark set 0",
      `${toOutside(network)} goto new_egress`,
    ],
    new_egress: [
      `add @open_egress { iifname ct count over ${MAXIMUM_EGRESS_CONNECTIONS} } goto over_limit`,
      `udp dport != 53 update @egress_rates { iifname limit rate over ${EGRESS_UDP_FLOWS} } goto over_limit`,
    ],
    over_limit: ["update @limited { iifname }", "drop"],
  };
}

/** Decides what becomes of a connection to a stopped VM, or to an address outside the network. */
function outsideChains(view: NetworkView): Chains {
  const { egress } = view.network;
  const entrances = (egress ? [...view.services.values()] : []).flatMap((service) =>
    entrancesOf(service).flatMap((entrance) => {
      const { protocol, port, floatingAddress, isOnNodes } = entrance;
      const addresses = [...(floatingAddress === undefined ? [] : [floatingAddress]), ...(isOnNodes ? ["@hosts"] : [])];
      return addresses.map((address) => ({
        chain: chainOf(service, entrance),
        match: `ip daddr ${address} ${protocol} dport ${port}`,
      }));
    }),
  );
  return {
    entrances: entrances.map(({ chain, match }) => `${match} goto ${chain}`),
    dead_ends: [
      "ct state new meta l4proto { tcp, udp } ip daddr @settled fib daddr oif missing reject with icmp type admin-prohibited",
      `${FROM_GUEST} ct state new ${toOutside(view.network)} goto leaving`,
    ],
    leaving: [
      // Other packets may answer a proxy whose connection this node has not seen begin.
      `ip daddr ${INNER_RANGE} tcp flags & (syn | ack) == syn goto nobody`,
      // A service with a member would have changed the address.
      ...entrances.map(({ match }) => `${match} goto nobody`),
      ...(egress
        ? []
        : [`ip daddr != ${INNER_RANGE} goto nobody`, "meta l4proto udp fib daddr oif missing goto nobody"]),
    ],
  };
}

/** The link to the edge namespace: see plan-edge-links.ts. Checks are neither judged nor recorded as flows. */
function linkChains(range: string): Chains {
  return {
    from_link: [
      "ct state invalid,untracked drop",
      `ip saddr ${CHECK_SOURCES} oifgroup ${GUEST_GROUP} meta l4proto tcp accept`,
      `ip saddr != ${CLIENT_SOURCES} goto nobody`,
      `ip daddr != ${range} goto nobody`,
      `oifgroup ${GUEST_GROUP} ct state new jump from_node`,
      "goto connection",
    ],
    to_link: [`ct direction reply ip daddr ${CHECK_SOURCES} accept`, "ct direction reply goto connection", "drop"],
  };
}

function hookChains(gateway: string, network: PrivateNetwork, { innerAddress }: Neighbor): Chains {
  const { range } = network;
  const isOutside = notIn(insideOf(network));
  return {
    first_packets: [
      `${FROM_GUEST} ct state new ct status & confirmed == 0 jump new_connection`,
      `${FROM_GUEST} ip daddr @services goto services`,
      `${FROM_GUEST} ip daddr ${isOutside} goto entrances`,
    ],
    node_to_services: ["ip daddr @services goto services"],
    new_sources: [
      `${FROM_LINK} ip saddr ${CHECK_SOURCES} snat to ${gateway}`,
      // Other nodes route this address back, so the connection goes on when its VM moves.
      `${FROM_LINK} snat to ${innerAddress}`,
      // A guest that calls a published address looks like a client of this node's proxy.
      `ct status dnat ${CALLED} ${isOutside} snat to ${innerAddress}`,
      // Without this, a VM that reaches itself through a service would get a packet from its own address.
      `ip saddr . ip daddr @hairpins snat to ${gateway}`,
    ],
    forward: [
      `${FROM_LINK} goto from_link`,
      `oifgroup ${LINK_GROUP} goto to_link`,
      // Guests reach the node's forwarder only through the name server, which limits them.
      `ip daddr ${egressLink.nameServer} ${FROM_GUEST} goto nobody`,
      `${FROM_GUEST} goto connection`,
      `${FROM_TUNNEL} oifgroup ${GUEST_GROUP} ct state new ip saddr != ${range} jump from_node`,
      `${FROM_TUNNEL} oifgroup ${GUEST_GROUP} goto connection`,
      `${FROM_TUNNEL} oifname "${TUNNEL}" accept`,
      // Answers from the outside.
      `oifgroup ${GUEST_GROUP} ct direction reply goto connection`,
    ],
    input: [
      'iifname "lo" accept',
      "ct state related accept",
      `ip daddr ${RESET_SOURCE} ct direction reply goto nobody`,
      // A request of DHCP may look like the reply to an earlier answer, and must be limited too.
      "ct direction reply th dport != 67 goto connection",
      `iifgroup != ${GUEST_GROUP} drop`,
      `ip daddr != { ${gateway}, 255.255.255.255 } drop`,
      `update @request_rates { iifname limit rate over ${dnsLimits.packetsOfGuest} } goto over_limit`,
      "meta l4proto . th dport { udp . 53, tcp . 53, udp . 67 } accept",
      "icmp type echo-request accept",
      `ip daddr ${gateway} ct state new tcp flags & (syn | ack) == syn goto nobody`,
      `ip daddr ${gateway} meta l4proto udp goto nobody`,
    ],
    output: [
      // The guests' hypervisors run in this namespace. They must not use it except through their taps.
      // The other users are those of the network's own programs, such as its name server.
      `meta skuid != { 0, ${EGRESS_IDS} } drop`,
      `ip saddr ${RESET_SOURCE} ip ttl set ${OWN_TTL} accept`,
      `ip saddr ${gateway} ip daddr != @services accept`,
      "goto connection",
    ],
  };
}

/** The only chains that know the generation. */
export function verdictChains(generation: number): Chains {
  return {
    connection: [
      "ct state related accept",
      "ct state invalid,untracked drop",
      `ct mark != ${generation} jump decide`,
      `ct direction original ${TARGET} @local jump record_allowed`,
      // This traffic goes to the outside.
      `ct direction original ${FROM_GUEST} oifgroup != ${GUEST_GROUP} oifname != "${TUNNEL}" jump record_allowed`,
      "accept",
    ],
    decide: ["ip daddr @services goto nobody", `${TARGET} @local jump rules`, `ct mark set ${generation}`],
  };
}

function recordFlow(set: string): readonly string[] {
  const update = (port: string): string => `update @${set} { ${SOURCE} . ${TARGET} . meta l4proto . ${port} }`;
  return [`meta l4proto { tcp, udp } ${update("ct reply proto-src")}`, `meta l4proto icmp ${update("0")}`];
}

function linesOfRule(rule: NetworkRule, range: string): readonly string[] {
  const { from, to, ports } = rule;
  const ends = matchesOfSource(from, range).map((source) => `${source} ${TARGET} @${setOf(to)}`.trim());
  const matches =
    ports.length === 0 ? ends : ends.flatMap((both) => ports.map((port) => `${both} ${matchOfPorts(port)}`));
  // A connection counts once, however often it is judged.
  return matches.flatMap((match) => [`${match} ct mark 0 counter name ${counterOf(rule)}`, `${match} return`]);
}

/** A guest that has called a published address counts as a client outside. */
function matchesOfSource(from: NetworkRule["from"], range: string): readonly string[] {
  if (from === "outside") return [`${SOURCE} != ${range}`, `${CALLED} != ${range}`];
  return [from.length === 0 ? "" : `${SOURCE} @${setOf(from)} ${CALLED} ${range}`];
}

function matchOfPorts({ protocol, first, last }: PortRange): string {
  if (protocol === "icmp") return "meta l4proto icmp";
  return `meta l4proto ${protocol} ct reply proto-src ${first === last ? first : `${first}-${last}`}`;
}

/** They follow the ports of declared services, because such a service may have taken the name of a group. */
function linesOfGroups(services: readonly (NetworkService & { address: string })[]): readonly string[] {
  const byName = Map.groupBy(services, ({ name }) => name);
  return services
    .filter(({ isGroup }) => isGroup === true)
    .flatMap((group) =>
      (byName.get(group.name) ?? []).map(
        ({ address }) => `ip daddr ${address} ${TCP_OR_UDP} goto ${chainOfGroup(group)}`,
      ),
    );
}

/** Each always has one rule, so that the number of rules shows whether the table is complete. */
export function serviceChains(service: NetworkService, targets: readonly string[]): Chains {
  const slots = targets.map((address, index) => `${index} : ${address}`).join(", ");
  const target = `numgen inc mod ${targets.length} map { ${slots} }`;
  if (service.isGroup === true)
    return { [chainOfGroup(service)]: [targets.length === 0 ? "return" : `dnat to ${target}`] };
  return Object.fromEntries(
    service.ports.map((port) => [
      chainOf(service, port),
      [targets.length === 0 ? "return" : `meta l4proto ${port.protocol} dnat to ${target} : ${port.targetPort}`],
    ]),
  );
}

// --- Names. IDs and labels never become part of a command.

const digestOf = (text: string): string => createHash("sha256").update(text).digest("hex").slice(0, 16);
const setOf = (selector: Selector): string => `selector_${digestOf(JSON.stringify(selector))}`;
const chainOf = ({ id }: NetworkService, { protocol, targetPort }: TargetPort): string =>
  `service_${digestOf(id)}_${protocol}_${targetPort}`;
const chainOfGroup = ({ id }: NetworkService): string => `group_${digestOf(id)}`;
export const counterOf = ({ id }: Pick<NetworkRule, "id">): string => `rule_${digestOf(id)}`;
