/**
 * Defines where guests with egress may connect. Pure. The egress guard gives these rules to the kernel, and `explain
 * connection` applies them to one address. Guests have only IPv4.
 *
 * Guests reach no port of a node, not even a published one: every firewall would have to follow every VM, and the port
 * may belong to a program of the host. The ports of routes are the exception, because applications call their own URL.
 * At a private address they still need a range, because one port serves all projects. Private ranges are named one by
 * one, so that a guest does not get the whole site for the sake of one database.
 */
import { addressToNumber } from "../address-range.ts";
import { isWithin, PRIVATE_RANGES } from "../vm/egress-ranges.ts";
import { ANY_ADDRESS } from "../vm/vm-network.ts";
import type { NetworkService } from "./network.ts";

/**
 * No setting opens these: the host itself, multicast, and the metadata services of clouds, which provide the node's
 * credentials. Most of them are link-local; the last three are those of Azure, Alibaba and Oracle.
 */
export const CLOSED_RANGES = [
  ...["0.0.0.0/8", "127.0.0.0/8", "224.0.0.0/4", "255.255.255.255/32", "169.254.0.0/16"],
  ...["168.63.129.16/32", "100.100.100.200/32", "192.0.0.192/32"],
];

/** Guests with egress must not reach these addresses and ports of the cluster. */
export interface ClusterAddresses {
  readonly nodeAddresses: readonly string[];
  /** UDP. */
  readonly tunnelPorts: readonly number[];
  /** Services and routes answer here, so these ports count like those of any machine. Other ports there are closed. */
  readonly servedPorts: readonly ServedPort[];
}

export interface ServedPort {
  readonly address: string;
  readonly protocol: "tcp" | "udp";
  readonly port: number;
}

export function floatingPortsOf(service: NetworkService): readonly ServedPort[] {
  return entrancesOf(service).flatMap(({ floatingAddress: address, protocol, port }) =>
    address === undefined ? [] : [{ address, protocol, port }],
  );
}

/** Returns the addresses of a node that guests may call. They become part of firewall rules, whatever it has registered. */
export function hostAddressesOf(addresses: readonly string[]): string[] {
  const isClosed = (address: string): boolean => CLOSED_RANGES.some((range) => isWithin(`${address}/32`, range));
  return addresses.filter((address) => addressToNumber(address) !== undefined && !isClosed(address));
}

/** A port of a service, as clients outside see it. */
export interface Entrance {
  readonly protocol: "tcp" | "udp";
  readonly port: number;
  readonly targetPort: number;
  readonly floatingAddress: string | undefined;
  /** It is open at all addresses of every node. */
  readonly isOnNodes: boolean;
}

/**
 * Returns where clients outside reach a service. With egress, the guests of its own network reach it there too, as such
 * clients. Their packets stay in the network, so they need no private range, and reach no program of a node.
 */
export function entrancesOf({
  ports,
  floatingAddress,
}: Pick<NetworkService, "ports" | "floatingAddress">): readonly Entrance[] {
  return ports
    .filter(({ published }) => (published ?? floatingAddress) !== undefined)
    .map(({ protocol, port, targetPort, published }) => ({
      protocol,
      port: published?.hostPort ?? port,
      targetPort,
      floatingAddress,
      isOnNodes: published?.hostAddress === ANY_ADDRESS,
    }));
}

/** Returns why the kernel refuses a connection, if it does. The host's resolvers answer at port 53 in any case. */
export function findEgressObstacle(
  { nodeAddresses, tunnelPorts, servedPorts }: ClusterAddresses,
  ranges: readonly string[],
  { address, protocol, port }: { readonly address: string; readonly protocol: string; readonly port: number },
): "tunnel" | "closed" | "node" | "private" | undefined {
  const isIn = (list: readonly string[]): boolean => list.some((range) => isWithin(`${address}/32`, range));
  const served = servedPorts.filter((each) => each.address === address);
  if (protocol === "udp" && tunnelPorts.includes(port)) return "tunnel";
  if (isIn(CLOSED_RANGES)) return "closed";
  const isNode = nodeAddresses.includes(address) || served.length > 0;
  if (isNode && !served.some((each) => each.protocol === protocol && each.port === port)) return "node";
  return isIn(PRIVATE_RANGES) && !isIn(ranges) ? "private" : undefined;
}
