/** Derives the addresses of nodes inside the tunnels. Every node gets the same values from the list of nodes. Pure. */
import { createHash } from "node:crypto";
import type { NetworkPeer, TunnelEndpoint } from "#model/network/network.ts";

export interface Neighbor extends TunnelEndpoint {
  readonly id: string;
  /** Its address in every network, and in WireGuard. */
  readonly innerAddress: string;
  /** The MAC address of its end of every network's tunnel. It tells which node has sent a packet. */
  readonly macAddress: string;
  readonly hostAddresses: readonly string[];
}

/** The nodes by ID. Includes this node. */
export type Neighbors = ReadonlyMap<string, Neighbor>;

/** Link-local, so that it is part of no network. Inner addresses are in 169.254.16.1 to 169.254.159.254. */
export const INNER_RANGE = "169.254.0.0/16";
const FIRST_BLOCK = 16;
const BLOCK_SIZE = 254;
const ADDRESS_COUNT = 144 * BLOCK_SIZE;

/** A node keeps its inner address, unless a new node with a lower ID wants the same one. */
export function planNeighbors(peers: Iterable<NetworkPeer>): Neighbors {
  const taken = new Set<number>();
  const sorted = [...peers].toSorted((one, other) => (one.id < other.id ? -1 : 1));
  return new Map(
    sorted.map(({ id, address, port, wireGuard, mtuBytes, hostAddresses = [] }) => {
      const digest = createHash("sha256").update(`blixard node ${id}`).digest();
      let index = digest.readUInt32BE(0) % ADDRESS_COUNT;
      while (taken.has(index)) index = (index + 1) % ADDRESS_COUNT;
      taken.add(index);
      const innerAddress = `169.254.${FIRST_BLOCK + Math.floor(index / BLOCK_SIZE)}.${1 + (index % BLOCK_SIZE)}`;
      const macAddress = `02${digest.toString("hex", 4, 9).replaceAll(/../g, ":$&")}`;
      return [id, { id, address, port, wireGuard, mtuBytes, innerAddress, macAddress, hostAddresses }];
    }),
  );
}
