/**
 * The part of a router's nftables table that belongs to its name server and its way out. dnsmasq does not tell guests
 * apart, and has few counters, so the kernel limits and counts for it. Pure.
 */
import { guestMacAddress, tapNameOf } from "../guest-interface.ts";

/**
 * The addresses come from the block for protocols (RFC 6890), which no network or LAN uses. slirp4netns derives its own
 * from the range, and takes no smaller one.
 */
export const egressLink = {
  name: "out0",
  range: "192.0.0.0/25",
  ownAddress: "192.0.0.100/25",
  gateway: "192.0.0.2",
  nameServer: "192.0.0.3",
};

/** dnsmasq counts a query as open for at most 10 s, so a guest's rate leaves it at most 2,400. Each connection is a process. */
export const dnsLimits = {
  packetsOfGuest: "200/second burst 400 packets",
  packetsOfNetwork: "1000/second burst 2000 packets",
  openQueriesOfNetwork: 4_096,
  openQueriesOfNode: 32_768,
  connectionsOfGuest: 16,
  connectionsOfNetwork: 64,
  connectionsOfNode: 1_024,
};

/** The response code of DNS, and the client's MAC address in DHCP. Both follow the 8 bytes of UDP's header. */
const RESPONSE_CODE = `@th,${(8 + 3) * 8 + 4},4`;
const CLIENT_ADDRESS = `@th,${(8 + 28) * 8},48`;
/** Its type and length: Ethernet, 6 bytes. */
const IS_ETHERNET = `@th,${(8 + 1) * 8},16 0x0106`;

export const gatewayTable = {
  counters: ["dns_queries", "dns_found", "dns_unknown", "dns_failed", "dhcp_requests", "dhcp_answers"] as const,
  trafficSets: { open_dns: "type ifname; flags dynamic; size 65535" },
  fixedSets: { dhcp_clients: `typeof iifname . ${CLIENT_ADDRESS}` },
  // The first two see only what the other chains of their hooks have accepted.
  hooks: {
    to_name_server: "type filter hook input priority filter + 1; policy accept",
    from_name_server: "type filter hook output priority filter + 1; policy accept",
    to_egress: "type nat hook postrouting priority srcnat + 1; policy accept",
  },
  chains: {
    to_name_server: [
      "udp dport 53 counter name dns_queries",
      `tcp dport 53 ct state new add @open_dns { iifname ct count over ${dnsLimits.connectionsOfGuest} } goto over_limit`,
      // A guest must not take or decline the lease of another one.
      `udp dport 67 ${IS_ETHERNET} iifname . ${CLIENT_ADDRESS} @dhcp_clients counter name dhcp_requests accept`,
      "udp dport 67 goto forged",
    ],
    from_name_server: [
      `udp sport 53 ${RESPONSE_CODE} 0 counter name dns_found accept`,
      `udp sport 53 ${RESPONSE_CODE} 3 counter name dns_unknown accept`,
      "udp sport 53 counter name dns_failed",
      // A request names the address that gets the answer.
      `udp sport 67 oifname . ${CLIENT_ADDRESS} @dhcp_clients counter name dhcp_answers accept`,
      "udp sport 67 drop",
    ],
    to_egress: [`oifname "${egressLink.name}" masquerade`],
    egress_errors: [
      // libslirp reports a refused datagram as "network unreachable", which Linux does not pass on to a UDP socket.
      "icmp type destination-unreachable icmp code net-unreachable icmp code set admin-prohibited",
    ],
  },
};

export type GatewayCounter = (typeof gatewayTable.counters)[number];

export function planDhcpClient(vmId: string) {
  return { set: "dhcp_clients", value: `"${tapNameOf(vmId)}" . 0x${guestMacAddress(vmId).replaceAll(":", "")}` };
}
