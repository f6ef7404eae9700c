/**
 * The sizes of packets in private networks. Pure.
 *
 * A node with a smaller MTU shrinks the tunnels, and is not refused: a running guest cannot change its MTU, and every
 * node must reach published services. One size for all paths spares the routers a size for each route.
 */
import type { TunnelEndpoint } from "./network.ts";

/** The headers of IP, UDP, VXLAN and Ethernet. */
const VXLAN_BYTES = 50;
/** The headers of IP, UDP and WireGuard, and its signature. */
export const WIREGUARD_BYTES = 60;

/** The limits of a tunnel's path. A node that reports none counts as Ethernet. */
export const PATH_MTU = { minimum: 1_000, maximum: 9_000, default: 1_500 };
/** The limits of a network. The default leaves room for VXLAN inside WireGuard on Ethernet. */
export const NETWORK_MTU = { minimum: 576, maximum: PATH_MTU.maximum - VXLAN_BYTES, default: 1_390 };

type Ends = Iterable<Pick<TunnelEndpoint, "mtuBytes">>;

export function overheadOf(isEncrypted: boolean): number {
  return VXLAN_BYTES + (isEncrypted ? WIREGUARD_BYTES : 0);
}

export function smallestPathMtuOf(ends: Ends): number {
  return Math.min(PATH_MTU.maximum, ...Iterator.from(ends).map(({ mtuBytes = PATH_MTU.default }) => mtuBytes));
}

/** Returns the size of the largest packet of a network that passes between all these nodes in one piece. */
export function fitMtu(network: { readonly mtuBytes: number; readonly isEncrypted: boolean }, ends: Ends): number {
  return Math.min(network.mtuBytes, smallestPathMtuOf(ends) - overheadOf(network.isEncrypted));
}
