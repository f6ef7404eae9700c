/**
 * The nftables table of the egress guard. Pure.
 *
 * Several nodes may run on one host, also of different clusters. So each has its own chains, and a packet must pass all
 * of them. They share only the private ranges that each group may reach.
 */
import { CLOSED_RANGES, type ClusterAddresses } from "#model/network/egress.ts";
import { PRIVATE_RANGES } from "#model/vm/egress-ranges.ts";
import { EGRESS_IDS } from "../egress-users.ts";

export const EGRESS_TABLE = "inet blixard_egress";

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
  const { suffix, nameServers, nodeAddresses, tunnelPorts, floatingPorts, ranges } = rules;
  const refuse = `goto refuse_${suffix}`;
  const outside = `goto outside_${suffix}`;
  const floating = floatingPorts.map(({ address }) => address);
  const services = floatingPorts.map(({ address, protocol, port }) => `${address} . ${protocol} . ${port}`);
  // A chain comes after those that it names.
  const chains = {
    refuse: ["counter name refused", "meta l4proto tcp reject with tcp reset", "reject"],
    outside: ["meta skgid vmap @granted", ...match("ip daddr", PRIVATE_RANGES, refuse)],
    guests: [
      // Published ports need their replies.
      "ct direction reply accept",
      `meta nfproto ipv6 ${refuse}`,
      ...match("meta l4proto { tcp, udp } th dport 53 ip daddr", nameServers, "accept"),
      // At any machine, because a node that has just joined would accept packets with this node's address.
      ...match("udp dport", tunnelPorts, refuse),
      ...match("ip daddr", CLOSED_RANGES, refuse),
      ...match("ip daddr", nodeAddresses, refuse),
      // A floating address is an address of a node, whose other programs answer there too.
      ...match("ip daddr . meta l4proto . th dport", services, outside),
      ...match("ip daddr", floating, refuse),
      `fib daddr type { local, broadcast, anycast, multicast } ${refuse}`,
      outside,
    ],
    output: [`meta skgid { ${EGRESS_IDS} } jump guests_${suffix}`],
  };
  // Before address translation, so that published ports of containers count as ports of the host.
  const hook = "{ type filter hook output priority mangle; policy accept; }";
  return [
    `add table ${EGRESS_TABLE}`,
    `add counter ${EGRESS_TABLE} refused`,
    `add map ${EGRESS_TABLE} granted { type gid : verdict; }`,
    ...Object.entries(chains).flatMap(([name, lines]) =>
      planChain(`${name}_${suffix}`, lines, name === "output" ? hook : ""),
    ),
    ...ranges.entries().flatMap(([groupId, own]) => planGrant(groupId, own)),
    "",
  ].join("\n");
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
