/**
 * The links between a node's edge namespace and its routers. Pure.
 *
 *   socket with the source of link 7 ─► rule ─► table of link 7 ─► veth `edge7` ─► router ─► tap or tunnel ─► VM
 *
 * Ranges overlap, so the source address chooses the network. That needs no capability, as entering a router would.
 * The router replaces the source (plan-filter.ts), so guests and other nodes never see it.
 */
import { addressFromNumber, readRange } from "#model/address-range.ts";
import { NETWORK_MTU } from "#model/network/mtu.ts";

export interface LinkSources {
  /** It reaches the ports of published and routed services, on any node. Rules call it `outside`. */
  readonly client: string;
  /** It reaches every TCP port of this node's VMs, whatever the rules say. Only the checker's user may use it. */
  readonly check: string;
}

/** These come from the reserved block 240.0.0.0/4 (RFC 1112), which is part of no network and of no public address. */
export const CLIENT_SOURCES = "250.0.0.0/8";
export const CHECK_SOURCES = "251.0.0.0/8";
/** No interface has this address. With it, the kernel keeps one neighbor for each link instead of one for each VM. */
const NEXT_HOP = "252.0.0.1";
/** A router resets dead connections from this address, which it always translates: see plan-resets.ts. */
export const RESET_SOURCE = "252.0.0.2";
/** No packet that a router has passed on can have this TTL (RFC 5082). */
export const OWN_TTL = 255;
/** Interface group of the links in a router. */
export const LINK_GROUP = 2;

const LINK_COUNT = 2 ** 24 - 2;
/** The kernel's own tables have lower numbers. */
const FIRST_TABLE = 1_000;
/** Without ARP, an interface sends to its own MAC address, so both ends have the same one. */
const END = `address 02:00:00:00:00:01 arp off mtu ${NETWORK_MTU.default}`;

/** Holds what the kernel has in the edge namespace. */
export interface EdgeReading {
  /** The keys are names. An interface has a carrier if both of its ends are up. */
  readonly interfaces: ReadonlyMap<string, { readonly hasCarrier: boolean; readonly addresses: readonly string[] }>;
  /** The interfaces to which a default route leads. */
  readonly routed: ReadonlySet<string>;
  /** The sources that have a rule. */
  readonly ruled: ReadonlySet<string>;
}

export const linkNameOf = (link: number): string => `edge${link}`;

export function sourcesOf(link: number): LinkSources {
  const addressIn = (range: string): string => addressFromNumber((readRange(range)?.base ?? 0) + link);
  return { client: addressIn(CLIENT_SOURCES), check: addressIn(CHECK_SOURCES) };
}

/** A free number is not used again for millions of links, because an old proxy may still send with its source. */
export function nextLink(last: number, taken: ReadonlySet<number>): number {
  let link = (last % LINK_COUNT) + 1;
  while (taken.has(link)) link = (link % LINK_COUNT) + 1;
  return link;
}

function addressesOf(link: number): readonly string[] {
  const { client, check } = sourcesOf(link);
  return [client, check];
}

export function isIntact(link: number, { interfaces, routed, ruled }: EdgeReading): boolean {
  const name = linkNameOf(link);
  const found = interfaces.get(name);
  if (found?.hasCarrier !== true || !routed.has(name)) return false;
  return addressesOf(link).every((address) => found.addresses.includes(address) && ruled.has(address));
}

/** Input for `ip -batch` at both ends, first in the edge namespace. It disturbs no connection. */
export function planLink(link: number, routerPath: string, { interfaces, ruled }: EdgeReading) {
  const name = linkNameOf(link);
  const table = FIRST_TABLE + link;
  const addresses = addressesOf(link);
  return {
    edge: [
      ...(interfaces.has(name) ? [] : [`link add ${name} type veth peer name ${name} netns ${routerPath}`]),
      `link set dev ${name} ${END} up`,
      ...addresses.map((address) => `address replace ${address}/32 dev ${name}`),
      `route replace default via ${NEXT_HOP} dev ${name} onlink table ${table}`,
      ...addresses.filter((one) => !ruled.has(one)).map((one) => `rule add from ${one} priority 1 table ${table}`),
    ],
    router: [
      `link set dev ${name} ${END} group ${LINK_GROUP} up`,
      ...addresses.map((address) => `route replace ${address} dev ${name}`),
    ],
  };
}

/** Input for `ip -batch` in the edge namespace. The other end, the addresses and the routes go with the interface. */
export function planUnlink(link: number, { interfaces, ruled }: EdgeReading): readonly string[] {
  const name = linkNameOf(link);
  return [
    ...(interfaces.has(name) ? [`link delete dev ${name}`] : []),
    ...addressesOf(link).flatMap((address) => (ruled.has(address) ? [`rule delete from ${address}`] : [])),
  ];
}

/**
 * The rules of the edge namespace, by hook. They track no connections: all networks would share that table, so a flood
 * on one could fill it for the others. The routers let only answers in, and `input` holds if one has lost its rules.
 */
export function planEdgeRules(checkerUserId: number): Readonly<Record<string, readonly string[]>> {
  return {
    input: [
      'iifname "lo" accept',
      "fib daddr . iif type != local drop",
      `tcp flags & (syn | ack) == syn ip ttl != ${OWN_TTL} drop`,
    ],
    output: [`ip saddr ${CHECK_SOURCES} meta skuid != ${checkerUserId} drop`],
  };
}

/** Below /proc/sys/net. */
export const edgeSettings: Readonly<Record<string, number | string>> = {
  "ipv4/ip_forward": 0,
  "ipv4/conf/all/accept_redirects": 0,
  "ipv4/conf/default/accept_redirects": 0,
  // A program can start before its links are ready.
  "ipv4/ip_nonlocal_bind": 1,
  // Each connection to one port of a VM needs a port here, and would keep it for a minute after its end.
  "ipv4/ip_local_port_range": "1024 65535",
  "ipv4/tcp_tw_reuse": 1,
  // A connection to the VM of a dead node fails after 25 s instead of 15 minutes, so the proxy can repeat its request.
  "ipv4/tcp_retries2": 6,
};
