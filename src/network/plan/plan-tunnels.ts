/** The tunnels between nodes: VXLAN, alone or inside WireGuard. Pure. */
import { gatewayOf } from "#model/address-range.ts";
import { fitMtu } from "#model/network/mtu.ts";
import type { PrivateNetwork } from "#model/network/network.ts";
import type { Neighbor, Neighbors } from "./neighbors.ts";
import type { NetworkView } from "./network-state.ts";
import { RESET_SOURCE } from "./plan-edge-links.ts";
import { TUNNEL } from "./plan-filter.ts";

/** Inside WireGuard, no other program can have it. */
const INNER_VXLAN_PORT = 4789;
/** Enough to spread flows over paths and CPUs. With all ports, a guest could fill the host's table of connections. */
const SOURCE_PORTS = "61000 61256";

type Carrier = Pick<PrivateNetwork, "isEncrypted">;

function endOf(neighbor: Neighbor, { isEncrypted }: Carrier): { address: string; port: number } {
  return isEncrypted ? { address: neighbor.innerAddress, port: INNER_VXLAN_PORT } : neighbor;
}

/** Arguments of `ip link add`. The socket stays in the namespace in which the command runs. */
export function planVxlan({ network, neighbors }: NetworkView, self: Neighbor): string {
  const { address, port } = endOf(self, network);
  // A node with a smaller MTU may have joined. The router then tells senders the size that fits, or splits their packets.
  const link = `address ${self.macAddress} mtu ${fitMtu(network, neighbors.values())}`;
  return `${link} type vxlan id ${network.tunnelId} local ${address} dstport ${port} srcport ${SOURCE_PORTS} nolearning`;
}

/** Input for `ip -batch` and `bridge -batch` in the namespace of a network. Idempotent. */
export function planLinks({ network, neighbors }: NetworkView, self: Neighbor) {
  const others = [...neighbors.values()].filter(({ id }) => id !== self.id);
  return {
    ip: [
      "link set dev lo up",
      `address replace ${gatewayOf(network.range)}/32 dev lo`,
      `address replace ${RESET_SOURCE}/32 dev lo scope host`,
      `address replace ${self.innerAddress}/32 dev ${TUNNEL}`,
      ...others.map((to) => `neighbor replace ${to.innerAddress} lladdr ${to.macAddress} dev ${TUNNEL} nud permanent`),
    ],
    bridge: others.map((to) => {
      const { address, port } = endOf(to, network);
      return `fdb replace ${to.macAddress} dev ${TUNNEL} dst ${address} port ${port}`;
    }),
  };
}

/** A router forgets an open TCP connection after this much silence. */
export const OPEN_CONNECTION_SECONDS = 5 * 86_400;

/** Below /proc/sys/net. A new namespace inherits some settings of the host, so all that matter are set. */
export const routerSettings: Readonly<Record<string, number>> = {
  ...Object.fromEntries(
    ["all", "default"].flatMap((scope) =>
      ["send_redirects", "accept_redirects", "accept_source_route", "arp_ignore", "arp_filter", "route_localnet"].map(
        (name) => [`ipv4/conf/${scope}/${name}`, 0],
      ),
    ),
  ),
  "ipv4/conf/all/rp_filter": 0,
  // This setting is for taps. It also keeps a guest from filling the ARP table, which all namespaces share.
  "ipv4/conf/default/rp_filter": 1,
  "ipv4/conf/default/proxy_arp": 1,
  // Packets for a VM that has moved come from its old node.
  [`ipv4/conf/${TUNNEL}/rp_filter`]: 0,
  [`ipv4/conf/${TUNNEL}/accept_local`]: 1,
  // Errors for guests on other nodes must come from this node's own address, not from the gateway's.
  "ipv4/icmp_errors_use_inbound_ifaddr": 1,
  // By default, only one refusal per second would reach a guest. Its new connections have their own limit.
  "ipv4/icmp_ratelimit": 0,
  // An entry that was copied from another node does not know the connection's windows.
  "netfilter/nf_conntrack_tcp_be_liberal": 1,
  "netfilter/nf_conntrack_tcp_timeout_established": OPEN_CONNECTION_SECONDS,
  // Without its entry, a connection cannot even close. The kernel takes a repeated FIN for that of the other end, so one
  // that seems to have ended may be half open. A halted guest leaves the last FIN unanswered, and TCP waits up to 120 s.
  "netfilter/nf_conntrack_tcp_timeout_close_wait": 3_600,
  "netfilter/nf_conntrack_tcp_timeout_last_ack": 150,
  "netfilter/nf_conntrack_tcp_timeout_time_wait": 120,
  // The name server has no capability.
  "ipv4/ip_unprivileged_port_start": 0,
  "ipv4/ip_forward": 1,
};

export const guardTableOf = (port: number): string => `ip blixard_tunnel_${port}`;

/** The source MAC address of the frame in a VXLAN packet: after the headers of UDP and VXLAN, and its destination. */
const FRAME_SOURCE = `@th,${(8 + 8 + 6) * 8},48`;

/**
 * Input for `nft -f` where the VXLAN socket is. VXLAN trusts everybody who reaches its port, so only the kernels of nodes
 * may: not other machines, and not this machine's users or containers, which send with its address.
 *
 * The socket listens at all addresses, but senders guard only the tunnel's, so the others are closed. Networks tell
 * nodes apart by their MAC addresses, so each node may use only its own.
 */
export function planTunnelGuard(neighbors: Neighbors, self: Neighbor, carrier: Carrier): readonly string[] {
  const { address, port } = endOf(self, carrier);
  const table = guardTableOf(port);
  const ends = [...neighbors.values()].map((node) => ({ ...endOf(node, carrier), macAddress: node.macAddress }));
  const machines = [...Map.groupBy(ends, (end) => end.address)];
  const listOf = (values: readonly string[]): string => [...new Set(values)].join(", ");
  const accept = (macAddress: string): string => `${FRAME_SOURCE} 0x${macAddress.replaceAll(":", "")} accept;`;
  const senders = listOf(machines.map(([from], index) => `${from} : jump machine_${index}`));
  const toTunnel = "ip daddr . udp dport @tunnels";
  return [
    `add table ${table}`,
    `delete table ${table}`,
    `table ${table} {`,
    `set nodes { type ipv4_addr; elements = { ${listOf(ends.map((end) => end.address))} }; }`,
    `set tunnels { type ipv4_addr . inet_service; elements = { ${listOf(ends.map((to) => `${to.address} . ${to.port}`))} }; }`,
    ...machines.map(
      ([, own], index) => `chain machine_${index} { ${own.map((end) => accept(end.macAddress)).join(" ")} }`,
    ),
    "chain input { type filter hook input priority filter;",
    `udp dport ${port} ip daddr ${address} ip saddr vmap { ${senders} }; udp dport ${port} counter drop; }`,
    `chain forward { type filter hook forward priority filter; ${toTunnel} ip saddr != @nodes counter drop; }`,
    `chain output { type filter hook output priority filter; meta skuid != 0 ${toTunnel} counter drop; }`,
    "}",
  ];
}
