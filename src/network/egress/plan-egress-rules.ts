/**
 * The nftables tables of the egress guard and of its kill switch. Pure.
 *
 * Several nodes may run on one host, also of different clusters. So each has its own chains, and a packet must pass all
 * of them. They share only the private ranges that each group may reach.
 */
import { CLOSED_RANGES, type ClusterAddresses } from "#model/network/egress.ts";
import { PRIVATE_RANGES } from "#model/vm/egress-ranges.ts";
import { EGRESS_IDS, NETWORK_PROGRAM_IDS } from "../egress-users.ts";
import { dnsLimits } from "../plan/plan-gateway.ts";

export const EGRESS_TABLE = "inet blixard_egress";

/** The DNS forwarders of a host's nodes have addresses that begin with this. */
export const FORWARDER_PREFIX = "127.183";
/** Only root can open it, and IANA has not assigned it. Port 53 would collide with a name server at all addresses. */
export const FORWARDER_PORT = 335;

/** No program listens here. The kernel answers each query with a failure: see `planLastResort`. */
export const LAST_RESORT = { address: "127.184.0.1", port: FORWARDER_PORT };

const DNS = "meta l4proto { tcp, udp } th dport 53";
const FORWARDERS = `ip daddr ${FORWARDER_PREFIX}.0.0/16`;
const TO_LAST_RESORT = `ip daddr ${LAST_RESORT.address} udp dport ${LAST_RESORT.port}`;

/** The two bytes of flags in a DNS message follow the 8 bytes of UDP's header, and its ID. The second one ends with the code. */
const DNS_FLAGS = { both: `@th,${(8 + 2) * 8},16`, second: `@th,${(8 + 3) * 8},8` };
/** dnsmasq takes "not implemented" for final. Each number also says that the server offers recursion. */
const NOT_IMPLEMENTED = { answer: `${DNS_FLAGS.both} set 0x8184`, matches: `${DNS_FLAGS.second} & 0x0f == 4` };
const TO_SERVER_FAILURE = `${DNS_FLAGS.second} set 0x82`;

/**
 * The guard's table sets this bit of a packet's mark, and so shows the kill switch that it exists. It clears the bit right
 * afterwards, so the host's own rules never see it.
 */
const GUARDED_BIT = 0x0100_0000;
/** They come after connection tracking, and before the priority `mangle`, at which other programs use marks. */
const MARK_PRIORITIES = { set: -163, check: -162, clear: -161 };

const OF_GUESTS = `meta skgid { ${EGRESS_IDS} }`;
const outputHookAt = (priority: number): string => `{ type filter hook output priority ${priority}; policy accept; }`;

const hooks: Readonly<Record<string, string>> = {
  // Before address translation, so that published ports of containers count as ports of the host.
  output: "{ type filter hook output priority mangle; policy accept; }",
  // Before the translations of other programs, of which some take all packets to port 53.
  to_forwarder: "{ type nat hook output priority -110; policy accept; }",
  set_mark: outputHookAt(MARK_PRIORITIES.set),
  clear_mark: outputHookAt(MARK_PRIORITIES.clear),
};

export interface EgressRules extends ClusterAddresses {
  /** Part of the names of this node's chains. */
  readonly suffix: string;
  /** Resolvers of the host, which guests may use too. */
  readonly nameServers: readonly string[];
  /** The ranges that each group may reach, by its ID. Empty: it reaches none. Other groups keep what they have. */
  readonly ranges: ReadonlyMap<number, readonly string[]>;
}

/** Input for `nft -f`, which is one transaction. */
export function planEgressRules(rules: EgressRules): string {
  const { suffix, nameServers, nodeAddresses, tunnelPorts, servedPorts, ranges } = rules;
  const refuse = `goto refuse_${suffix}`;
  const outside = `goto outside_${suffix}`;
  const served = servedPorts.map(({ address, protocol, port }) => `${address} . ${protocol} . ${port}`);
  const { ipv4 = [], ipv6 = [] } = Object.groupBy(
    nameServers.map((server) => server.replace(/%.*/, "")),
    (server) => (server.includes(":") ? "ipv6" : "ipv4"),
  );
  const share = (packets: string, connections: number): readonly string[] => [
    `update @rates_${suffix} { meta skgid limit rate over ${packets} } counter name limited drop`,
    `meta l4proto tcp ct state new add @open_${suffix} { meta skgid ct count over ${connections} } counter name limited drop`,
    "accept",
  ];
  // A chain comes after those that it names.
  const chains = {
    refuse: ["counter name refused", "meta l4proto tcp reject with tcp reset", "reject"],
    outside: ["meta skgid vmap @granted", ...match("ip daddr", PRIVATE_RANGES, refuse)],
    // One VM or network must not keep the forwarder busy. A network's own name server limits its open queries.
    of_network: share(dnsLimits.packetsOfNetwork, dnsLimits.connectionsOfNetwork),
    forwarder: [
      `meta skgid { ${NETWORK_PROGRAM_IDS} } goto of_network_${suffix}`,
      ...share(dnsLimits.packetsOfGuest, dnsLimits.connectionsOfGuest),
    ],
    guests: [
      // Published ports need their replies.
      "ct direction reply accept",
      ...match(`${DNS} ip6 daddr`, ipv6, "accept"),
      `meta nfproto ipv6 ${refuse}`,
      ...match(`${DNS} ip daddr`, ipv4, "accept"),
      `${FORWARDERS} ${DNS} goto forwarder_${suffix}`,
      `${TO_LAST_RESORT} accept`,
      // At any machine, because a node that has just joined would accept packets with this node's address.
      ...match("udp dport", tunnelPorts, refuse),
      ...match("ip daddr", CLOSED_RANGES, refuse),
      ...match("ip daddr . meta l4proto . th dport", served, outside),
      // A floating address is an address of a node, whose other programs answer there too.
      ...match("ip daddr", [...nodeAddresses, ...servedPorts.map(({ address }) => address)], refuse),
      `fib daddr type { local, broadcast, anycast, multicast } ${refuse}`,
      outside,
    ],
    output: [`${OF_GUESTS} jump guests_${suffix}`],
    to_forwarder: [`${OF_GUESTS} ${FORWARDERS} ${DNS} dnat ip to ip daddr : ${FORWARDER_PORT}`],
    set_mark: [`${OF_GUESTS} meta mark set meta mark | ${GUARDED_BIT}`],
    clear_mark: [`${OF_GUESTS} meta mark set meta mark & ${~GUARDED_BIT >>> 0}`],
  };
  return [
    `add table ${EGRESS_TABLE}`,
    `add counter ${EGRESS_TABLE} refused`,
    `add counter ${EGRESS_TABLE} limited`,
    `add set ${EGRESS_TABLE} rates_${suffix} { type gid; flags dynamic, timeout; timeout 1m; size 65535; }`,
    `add set ${EGRESS_TABLE} open_${suffix} { type gid; flags dynamic; size 65535; }`,
    `add map ${EGRESS_TABLE} granted { type gid : verdict; }`,
    ...Object.entries(chains).flatMap(([name, lines]) => planChain(`${name}_${suffix}`, lines, hooks[name])),
    ...ranges.entries().flatMap(([groupId, own]) => planGrant(groupId, own)),
    "",
  ].join("\n");
}

/**
 * Input for `nft --interactive`, in which each line is one transaction. The second one has output only if the first has
 * succeeded. Packets are dropped and not refused, so that connections survive a reload of the host's firewall.
 */
export function planKillSwitch(suffix: string): string {
  const table = `inet blixard_kill_switch_${suffix}`;
  const commands = [
    `add table ${table} { flags owner; }`,
    `add chain ${table} output ${outputHookAt(MARK_PRIORITIES.check)}`,
    // Published ports need their replies.
    `add rule ${table} output ct direction reply accept`,
    `add rule ${table} output ${OF_GUESTS} meta mark & ${GUARDED_BIT} == 0 drop`,
  ];
  return `${commands.join("; ")}\nlist chain ${table} output\n`;
}

/**
 * Input for `nft -f`. It turns a query to the last resort into its answer, and gives the forwarder's clients the usual code
 * for that. Loopback has no checksums. A kernel may refuse to change packets, so this is not part of the guard's transaction.
 */
export function planLastResort(): string {
  const turnAround = `ip daddr set ip saddr ip saddr set ${LAST_RESORT.address} udp dport set udp sport udp sport set ${LAST_RESORT.port}`;
  const lines = [
    `iif lo ${TO_LAST_RESORT} ${turnAround} ${NOT_IMPLEMENTED.answer}`,
    `iif lo ip saddr ${FORWARDER_PREFIX}.0.0/16 udp sport { 53, ${FORWARDER_PORT} } ${NOT_IMPLEMENTED.matches} ${TO_SERVER_FAILURE}`,
  ];
  const hook = "{ type filter hook prerouting priority raw; policy accept; }";
  return [...planChain("last_resort", lines, hook), ""].join("\n");
}

/** nftables has no empty sets. */
function match(field: string, values: readonly (string | number)[], verdict: string): readonly string[] {
  return values.length === 0 ? [] : [`${field} { ${[...new Set(values)].join(", ")} } ${verdict}`];
}

function planChain(name: string, lines: readonly string[], hook = ""): readonly string[] {
  const chain = `${EGRESS_TABLE} ${name}`;
  return [`add chain ${chain} ${hook}`, `flush chain ${chain}`, ...lines.map((line) => `add rule ${chain} ${line}`)];
}

/** nftables can only delete what exists, so it is added first. */
function planGrant(groupId: number, ranges: readonly string[]): readonly string[] {
  const name = `ranges_${groupId}`;
  const lines = ranges.map((range) => `ip daddr ${range} accept`);
  const added = [...planChain(name, lines), `add element ${EGRESS_TABLE} granted { ${groupId} : jump ${name} }`];
  if (ranges.length > 0) return added;
  return [...added, `delete element ${EGRESS_TABLE} granted { ${groupId} }`, `delete chain ${EGRESS_TABLE} ${name}`];
}
