/**
 * The address of a listener for other machines: the configured one, otherwise the address on which it listens. If it
 * listens on all addresses, this is the address of the interface with the default route, or else the first one.
 */
import { readFile } from "node:fs/promises";
import { isIP } from "node:net";
import { hostname, type NetworkInterfaceInfo, networkInterfaces } from "node:os";
import { formatSocketAddress } from "#base/url-parts.ts";
import type { Config } from "#config/config.ts";
import { type AdvertisedAddress, isWildcardHost, type SocketAddress } from "#config/value-kinds.ts";
import { MAXIMUM_CERTIFIED_ADDRESSES } from "#trust/certificates.ts";

export interface MachineAddresses {
  readonly hostName: string;
  /** Interface of the default route, if there is one. */
  readonly defaultInterface: string | undefined;
  /** The addresses of each interface. */
  readonly addresses: Readonly<
    Record<string, readonly (Pick<NetworkInterfaceInfo, "address" | "family" | "internal"> & { netmask?: string })[]>
  >;
}

/** @param listening the configured host and the actual port. Returns `host:port`. */
export function planAdvertisedAddress(
  advertise: AdvertisedAddress | undefined,
  listening: SocketAddress,
  machine: MachineAddresses,
): string {
  const port = advertise?.port ?? listening.port;
  return formatSocketAddress({ host: advertisedHostOf(advertise, listening.host, machine), port });
}

export function advertisedHostOf(
  advertise: AdvertisedAddress | undefined,
  listeningHost: string,
  machine: MachineAddresses,
): string {
  if (advertise !== undefined) return advertise.host;
  return isWildcardHost(listeningHost) ? ownAddress(machine) : listeningHost;
}

const NO_SUBNET = "255.255.255.255";

function ownAddress({ hostName, defaultInterface, addresses }: MachineAddresses): string {
  const ofDefault = defaultInterface === undefined ? [] : (addresses[defaultInterface] ?? []);
  const candidates = [ofDefault, ...Object.values(addresses)]
    // An address without a subnet may float between machines, like that of a service.
    .flatMap((own) => own.toSorted((left, right) => +(left.netmask === NO_SUBNET) - +(right.netmask === NO_SUBNET)))
    .filter(({ internal, address }) => !internal && !address.toLowerCase().startsWith("fe80:"));
  const chosen = candidates.find(({ family }) => family === "IPv4") ?? candidates[0];
  return chosen?.address ?? hostName;
}

/**
 * IP addresses for this node's certificates: first those that other machines use, then the rest. A machine with many
 * container networks has more than servers accept.
 * @param hosts on which this node listens
 */
export function planCertifiedAddresses(hosts: readonly string[], machine: MachineAddresses): readonly string[] {
  const own = Object.values(machine.addresses)
    .flat()
    .map(({ address }) => address);
  const all = new Set([...hosts.map((host) => advertisedHostOf(undefined, host, machine)), ...own]);
  return [...all].filter((address) => isIP(address) !== 0).slice(0, MAXIMUM_CERTIFIED_ADDRESSES);
}

export async function readMachineAddresses(): Promise<MachineAddresses> {
  const routes = await readFile("/proc/net/route", "utf8").catch(() => "");
  const addresses = Object.fromEntries(
    Object.entries(networkInterfaces()).map(([name, own = []]) => [name, own] as const),
  );
  return { hostName: hostname(), defaultInterface: parseDefaultInterface(routes), addresses };
}

/** The registration of every node is in the memory of every server. */
const MAXIMUM_HOST_ADDRESSES = 256;

/** See `NodeRegistration.hostAddresses`. With `ip_nonlocal_bind`, as for floating addresses, every address works. */
export async function readHostAddresses(): Promise<readonly string[]> {
  const bindsAny = await readFile("/proc/sys/net/ipv4/ip_nonlocal_bind", "utf8").catch(() => "0");
  const own = Object.values(networkInterfaces())
    .flatMap((addresses = []) => addresses)
    .flatMap(({ family, address }) => (family === "IPv4" ? [address] : []));
  return bindsAny.trim() === "1" || own.length > MAXIMUM_HOST_ADDRESSES ? [] : own;
}

/** See `NodeRegistration.addresses`. @param first they are kept if the machine has too many */
export function planNodeAddresses(
  first: readonly string[],
  interfaces: Partial<MachineAddresses["addresses"]>,
  floating: ReadonlySet<string>,
): readonly string[] {
  const own = Object.values(interfaces)
    .flatMap((addresses = []) => addresses)
    .filter(({ family, address, netmask }) => family === "IPv4" && !(netmask === NO_SUBNET && floating.has(address)));
  const all = new Set([...first, ...own.map(({ address }) => address)]);
  return [...all].filter((address) => !address.startsWith("127.")).slice(0, MAXIMUM_HOST_ADDRESSES);
}

/** @param routes `/proc/net/route`: interface, destination, gateway, flags, …, metric, mask; the lowest metric wins */
export function parseDefaultInterface(routes: string): string | undefined {
  const defaults = routes
    .split("\n")
    .slice(1)
    .map((line) => line.trim().split(/\s+/))
    .filter(([, destination, , , , , , mask]) => destination === "00000000" && mask === "00000000")
    .toSorted((left, right) => Number(left[6]) - Number(right[6]));
  return defaults[0]?.[0];
}

/** `host:port` of the API for other machines. @param listening the actual address; undefined: the configured one */
export async function planApiAddress({ node }: Config, listening?: string): Promise<string> {
  const port = Number(listening?.slice(listening.lastIndexOf(":") + 1) ?? node.bind.port);
  return planAdvertisedAddress(undefined, { host: node.bind.host, port }, await readMachineAddresses());
}

/** `host:port` of the API for users outside the nodes' network. Undefined: it is the same as for nodes. */
export function planPublicAddress({ node: { publicAddress, bind } }: Config): string | undefined {
  const port = publicAddress?.port ?? bind.port;
  return publicAddress === undefined || port === 0
    ? undefined
    : formatSocketAddress({ host: publicAddress.host, port });
}

/** IP addresses for this node's certificates. */
export async function ownAddresses({ node, store }: Config): Promise<readonly string[]> {
  const hosts = [store.peerBind?.host ?? node.bind.host, node.bind.host];
  return planCertifiedAddresses(hosts, await readMachineAddresses());
}
