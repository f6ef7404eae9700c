/** The configuration of the dnsmasq that gives the guests of one network their names and addresses. Pure. */
import { gatewayOf, netmaskOf } from "#model/address-range.ts";
import { domainOf, type NetworkMember, type NetworkService, type PrivateNetwork } from "#model/network/network.ts";
import { userNetworkAddresses } from "#model/vm/vm-network.ts";
import { guestMacAddress, TAP_PREFIX } from "../guest-interface.ts";
import { dnsLimits, egressLink } from "../plan/plan-gateway.ts";
import { type DnsmasqFiles, fileOption, planCommonArguments } from "./dnsmasq.ts";

export type Guest = Pick<NetworkMember, "id" | "address">;
/** A VM, a group or a service. */
export type Host = Pick<NetworkService, "name" | "address" | "aliases" | "isGroup">;

/** The MAC address to which dnsmasq has given each address. */
export type Leases = ReadonlyMap<string, string>;

/** A guest that was suspended for longer asks again, and gets the same address. */
const LEASE_TIME = "30d";
/** A guest renews its lease this often, and so follows a change of the search domains. */
const RENEWAL_SECONDS = 300;
/** Their file stays below the jail's limit of 1 MiB. */
const MAXIMUM_LEASES = 16_384;
/** dnsmasq writes all leases for each request, and keeps those of deleted VMs until they expire. */
const MAXIMUM_STALE_LEASES = 4_096;
/** With them, a lease stays valid if its guest continues in QEMU's user network. */
const USER_NETWORK_OPTIONS = [
  `--dhcp-option=option:router,${userNetworkAddresses.gateway}`,
  `--dhcp-option=option:dns-server,${userNetworkAddresses.nameServer}`,
];

/** They never change for a network, so no change needs a new process. */
export function planArguments(
  { name, range, mtuBytes, isUserNetwork }: PrivateNetwork,
  dir: string,
): readonly string[] {
  const gateway = gatewayOf(range);
  return [
    ...planCommonArguments(dir),
    `--listen-address=${gateway}`,
    // Without a server, these two say that nobody else is asked.
    `--server=/${domainOf(name)}/`,
    `--rev-server=${range}`,
    `--dns-forward-max=${dnsLimits.openQueriesOfNetwork}`,
    `--max-tcp-connections=${dnsLimits.connectionsOfNetwork}`,
    // The forwarder asks its next server when a query is repeated. Most guests would do that only after 5 s.
    "--fast-dns-retry=1500,5000",

    // Taps have no address. That of the gateway is on loopback.
    `--bridge-interface=lo,${TAP_PREFIX}*`,
    `--dhcp-range=${gateway},static,${netmaskOf(range)},${LEASE_TIME}`,
    `--dhcp-lease-max=${MAXIMUM_LEASES}`,
    // A guest that has moved here renews a lease of another node, and a clone asks for that of its template.
    "--dhcp-authoritative",
    // With these two, it uses no capability. A tap has only one guest, so nobody else gets the broadcast.
    ...["--dhcp-broadcast", "--no-ping"],
    // Guests choose their client IDs and host names. With `--domain`, a lease would keep the name of a deleted VM.
    ...["--dhcp-ignore-clid", "--dhcp-ignore-names", "--dhcp-ignore=tag:!known"],
    `--dhcp-option-force=option:domain-name,${domainOf(name)}`,
    `--dhcp-option-force=option:mtu,${mtuBytes}`,
    ...(isUserNetwork === true ? USER_NETWORK_OPTIONS : []),
    fileOption(dir, "dhcp-hostsfile"),
    fileOption(dir, "dhcp-optsfile"),
  ];
}

export function planNames(network: PrivateNetwork, members: Iterable<Host>, services: Iterable<Host>): DnsmasqFiles {
  const domain = domainOf(network.name);
  const { groups = [], others = [] } = Object.groupBy(services, ({ isGroup }) => (isGroup ? "groups" : "others"));
  const hosts = [...groups, ...members, ...others].filter(({ address }) => address !== undefined);
  // The last one wins: a service over a VM over a group, and a new VM over a predecessor whose end is not known yet.
  const addresses = new Map(hosts.map(({ name, address }) => [name.toLowerCase(), address]));
  // As in Docker, several can share a further name. These come last, because a reverse look-up finds the first line.
  const further = hosts
    .flatMap(({ aliases = [], address }) => aliases.map((alias) => [alias.toLowerCase(), address] as const))
    .filter(([alias]) => !addresses.has(alias));
  return {
    "addn-hosts": [...addresses, ...further].map(([name, address]) => `${address} ${name}.${domain} ${name}`),
    // Without any server, the answer would be REFUSED, which musl ignores. This way, other names do not exist.
    "servers-file": [network.egress ? `server=${egressLink.nameServer}` : "server=/#/"],
  };
}

interface AddressOptions {
  /** The VMs of this node. */
  readonly guests: readonly Guest[];
  readonly leases: Leases;
  /** Those of the host. */
  readonly searchDomains: readonly string[];
}

/**
 * dnsmasq refuses a VM its address while an earlier VM has the lease, unless both MAC addresses are in one line. That is
 * not possible if the earlier VM has a line of its own. Then only a new process helps, which has no leases.
 */
export function planAddresses(network: PrivateNetwork, { guests, leases, searchDomains }: AddressOptions) {
  const clients = [...new Map(guests.map((guest) => [guest.address, guest])).values()].map((guest) => {
    const macAddress = guestMacAddress(guest.id);
    const holder = leases.get(guest.address) ?? macAddress;
    return { address: guest.address, macAddress, earlier: holder === macAddress ? [] : [holder] };
  });
  const present = new Set(clients.map(({ macAddress }) => macAddress));
  const files: DnsmasqFiles = {
    // Lines have no host name, which would outlast the VM in its lease, and no tag, which needs dnsmasq 2.91.
    "dhcp-hostsfile": clients.map(({ macAddress, earlier, address }) =>
      [macAddress, ...earlier.filter((one) => !present.has(one)), address].join(),
    ),
    "dhcp-optsfile": [
      ["option:domain-search", domainOf(network.name), ...(network.egress ? searchDomains : [])].join(),
      `option:T1,${RENEWAL_SECONDS}`,
    ],
  };
  const isBlocked = clients.some(({ earlier }) => earlier.some((one) => present.has(one)));
  return { files, mustForgetLeases: isBlocked || leases.size > clients.length + MAXIMUM_STALE_LEASES };
}

/** dnsmasq writes this text, so only addresses are taken from it. */
export function parseLeases(text: string): Leases {
  const lines = text.matchAll(/^\d+ ((?:[\da-f]{2}:){5}[\da-f]{2}) ([\d.]{7,15}) /gm);
  return new Map(lines.map(([, macAddress = "", address = ""]) => [address, macAddress]));
}
