/** Network of a VM: none, the hypervisor's user network, a bridge, or a private network. Two of them publish ports. */
import { addressFromNumber, gatewayOf, readRange } from "../address-range.ts";
import { describe, invalid, parseNetworkName } from "../names.ts";
import { isWithin, parseEgressRanges } from "./egress-ranges.ts";

export type VmNetwork =
  | { readonly kind: "none" }
  | {
      readonly kind: "user";
      readonly ports: readonly PublishedPort[];
      readonly egress: boolean;
      /** Private ranges that egress reaches, too. Absent: none. */
      readonly egressRanges?: readonly string[];
    }
  | { readonly kind: "bridge"; readonly bridge: string; readonly macAddress: string | undefined }
  | {
      readonly kind: "private";
      /** A name in the VM's project. */
      readonly network: string;
      /** Absent: the cluster chooses one. */
      readonly address?: string;
      /** Absent: none. */
      readonly ports?: readonly PublishedPort[];
    };

export interface PublishedPort {
  readonly hostAddress: string;
  /** 0: the node chooses a port, which the status contains. */
  readonly hostPort: number;
  readonly guestPort: number;
  readonly protocol: "tcp" | "udp";
  /** Only the ports of a running guest have it. Absent: the port answers only on the VM's node. */
  readonly isOnEveryNode?: boolean;
}

export type VmNetworkInput =
  | { readonly kind: "none" }
  | {
      readonly kind: "user";
      readonly ports?: readonly PublishedPortInput[] | undefined;
      readonly egress?: boolean | undefined;
      readonly egressRanges?: readonly string[] | undefined;
    }
  | {
      readonly kind: "bridge";
      readonly bridge?: string | undefined;
      readonly macAddress?: string | undefined;
    }
  | {
      readonly kind: "private";
      readonly network?: string | undefined;
      readonly address?: string | undefined;
      readonly ports?: readonly PublishedPortInput[] | undefined;
    };

export interface PublishedPortInput {
  /** Default 127.0.0.1. */
  readonly hostAddress?: string | undefined;
  /** Default 0: the node chooses. */
  readonly hostPort?: number | undefined;
  readonly guestPort?: number | undefined;
  /** "tcp" (default) or "udp". */
  readonly protocol?: string | undefined;
}

export const MAXIMUM_PUBLISHED_PORTS = 64;
/** All addresses of the machine. */
export const ANY_ADDRESS = "0.0.0.0";

/** The user network gives every guest these addresses. They are QEMU's. */
export const userNetworkAddresses = {
  range: "10.0.2.0/24",
  guest: "10.0.2.15",
  gateway: "10.0.2.2",
  nameServer: "10.0.2.3",
};

/** The user network needs these itself. The first one is the address of the router in a VM's own network. */
export const takenUserAddresses = [
  gatewayOf(userNetworkAddresses.range),
  userNetworkAddresses.gateway,
  userNetworkAddresses.nameServer,
  userNetworkAddresses.guest,
];

/**
 * Lists the addresses of machines outside that a guest takes for neighbors in its user network. Its gateway answers ARP for
 * them. Another range for the guest would break those with fixed settings, and the saved ones.
 */
export function listOutsideNeighbors(egressRanges: readonly string[]): readonly string[] {
  const { base = 0, size = 0 } = readRange(userNetworkAddresses.range) ?? {};
  return Array.from({ length: size - 2 }, (_, index) => addressFromNumber(base + 1 + index))
    .filter((address) => !takenUserAddresses.includes(address))
    .filter((address) => egressRanges.some((wanted) => isWithin(`${address}/32`, wanted)));
}

/** Returns a warning if a guest in the user network is meant to reach a machine that has an address of that network. */
export function describeHiddenRange(egressRanges: readonly string[]): string | undefined {
  const hidden = takenUserAddresses.find((address) => egressRanges.includes(`${address}/32`));
  return (
    hidden &&
    `its user network needs the address ${hidden} itself; a private network with egress can reach that machine`
  );
}

const KINDS_HINT = "Choose none, user, bridge or private.";
const IPV4_ADDRESS = /^(?:(?:25[0-5]|2[0-4]\d|1?\d?\d)(?:\.(?!$)|$)){4}$/;
// IFNAMSIZ is 16, including the final zero. Slashes, white space, "." and ".." are not allowed.
const INTERFACE_NAME = /^(?!\.{1,2}$)[A-Za-z0-9._-]{1,15}$/;
const MAC_ADDRESS = /^[0-9a-f][02468ace](?::[0-9a-f]{2}){5}$/;

/** @throws BlixardError INVALID_ARGUMENT */
export function parseVmNetwork(value: unknown, field: string): VmNetwork {
  if (value === undefined) return { kind: "none" };
  if (typeof value !== "object" || value === null) {
    throw invalid(field, `${describe(value)} is not a network`, KINDS_HINT);
  }
  const network: Readonly<Record<string, unknown>> = { ...value };
  switch (network["kind"]) {
    case "none":
      return { kind: "none" };
    case "user":
      return {
        kind: "user",
        ports: parsePorts(network["ports"], `${field}.user.ports`),
        ...parseEgress(network, `${field}.user`),
      };
    case "bridge":
      return {
        kind: "bridge",
        bridge: parseBridge(network["bridge"], `${field}.bridge.bridge`),
        macAddress: parseMacAddress(network["macAddress"], `${field}.bridge.macAddress`),
      };
    case "private": {
      const ports = parsePorts(network["ports"], `${field}.private.ports`);
      return {
        kind: "private",
        network: parseNetworkName(network["network"], `${field}.private.network`),
        ...parseAddress(network["address"], `${field}.private.address`),
        ...(ports.length > 0 && { ports }),
      };
    }
    default:
      throw invalid(field, `${describe(network["kind"])} is not a kind of network`, KINDS_HINT);
  }
}

function parsePorts(value: unknown, field: string): readonly PublishedPort[] {
  if (value === undefined) return [];
  if (!Array.isArray(value)) throw invalid(field, "is not a list of ports", "Give a list of ports.");
  if (value.length > MAXIMUM_PUBLISHED_PORTS) {
    throw invalid(field, `${value.length} published ports are too many`, `Use at most ${MAXIMUM_PUBLISHED_PORTS}.`);
  }
  const ports = value.map((port: unknown, index) => parsePort(port, `${field}[${index}]`));
  for (const [index, port] of ports.entries()) {
    if (ports.slice(0, index).some((other) => portsCollide(other, port))) {
      throw invalid(
        `${field}[${index}]`,
        `port ${port.hostPort}/${port.protocol} of the host is published twice`,
        "Publish every host port once, or use 0 to let the node choose.",
      );
    }
  }
  return ports;
}

export function publishedPortsOf(network: VmNetwork): readonly PublishedPort[] {
  return network.kind === "user" || network.kind === "private" ? (network.ports ?? []) : [];
}

/** Errors about the network's ports name this field. */
export function portsFieldOf({ kind }: Pick<VmNetwork, "kind">): string {
  return `spec.network.${kind}.ports`;
}

/** Finds the published port that forwards to this TCP port of the guest. */
export function publishedPortOf(network: VmNetwork, guestPort: number): PublishedPort | undefined {
  return publishedPortsOf(network).find((port) => port.protocol === "tcp" && port.guestPort === guestPort);
}

/** Ports whose number the user chose. */
export function fixedPortsOf(network: VmNetwork): readonly PublishedPort[] {
  return publishedPortsOf(network).filter(({ hostPort }) => hostPort !== 0);
}

/** Returns the address in a private network that the user chose. */
export function fixedAddressOf(network: VmNetwork): string | undefined {
  return network.kind === "private" ? network.address : undefined;
}

/** The private ranges that a VM reaches with its own egress. */
export function egressRangesOf(network: VmNetwork): readonly string[] {
  return (network.kind === "user" && network.egressRanges) || [];
}

export function isOnEveryMachine(hostAddress: string): boolean {
  return hostAddress === ANY_ADDRESS || hostAddress.startsWith("127.");
}

/** A port that one node has chosen may be taken on the next one, and most addresses belong to one machine. */
export function suitsEveryNode({ hostAddress, hostPort }: PublishedPort): boolean {
  return hostPort !== 0 && isOnEveryMachine(hostAddress);
}

/** Addresses that the VM's node must have, because ports are published at them. */
export function requiredAddressesOf(network: VmNetwork): readonly string[] {
  return publishedPortsOf(network)
    .map(({ hostAddress }) => hostAddress)
    .filter((address) => !isOnEveryMachine(address));
}

/** Returns whether the two ports cannot both be used on one machine. */
export function portsCollide(left: Omit<PublishedPort, "guestPort">, right: Omit<PublishedPort, "guestPort">): boolean {
  if (left.hostPort === 0 || left.hostPort !== right.hostPort || left.protocol !== right.protocol) return false;
  return (
    left.hostAddress === right.hostAddress || left.hostAddress === ANY_ADDRESS || right.hostAddress === ANY_ADDRESS
  );
}

function parsePort(value: unknown, field: string): PublishedPort {
  if (typeof value !== "object" || value === null) {
    throw invalid(field, `${describe(value)} is not a published port`, "Give hostPort and guestPort.");
  }
  const port: Readonly<Record<string, unknown>> = { ...value };
  return {
    hostAddress: parseHostAddress(port["hostAddress"], `${field}.hostAddress`),
    hostPort: parsePortNumber(port["hostPort"] ?? 0, 0, `${field}.hostPort`),
    guestPort: parsePortNumber(port["guestPort"], 1, `${field}.guestPort`),
    protocol: parseProtocol(port["protocol"], `${field}.protocol`),
  };
}

function parseHostAddress(value: unknown, field: string): string {
  if (value === undefined || value === "") return "127.0.0.1";
  if (typeof value === "string" && IPV4_ADDRESS.test(value)) return value;
  throw invalid(field, `${describe(value)} is not an IPv4 address`, "Use an address of the host, e.g. 127.0.0.1.");
}

function parsePortNumber(value: unknown, minimum: number, field: string): number {
  if (typeof value === "number" && Number.isInteger(value) && value >= minimum && value <= 65_535) return value;
  throw invalid(field, `${describe(value)} is not a port`, `Use ${minimum} to 65535.`);
}

function parseProtocol(value: unknown, field: string): "tcp" | "udp" {
  if (value === undefined || value === "") return "tcp";
  if (value === "tcp" || value === "udp") return value;
  throw invalid(field, `${describe(value)} is not a protocol`, 'Use "tcp" or "udp".');
}

function parseEgress({ egress = false, egressRanges }: Readonly<Record<string, unknown>>, field: string) {
  if (typeof egress !== "boolean")
    throw invalid(`${field}.egress`, `${describe(egress)} is neither true nor false`, "Use true or false.");
  const ranges = parseEgressRanges(egressRanges, `${field}.egressRanges`);
  if (ranges.length === 0) return { egress };
  if (egress) return { egress, egressRanges: ranges };
  throw invalid(`${field}.egressRanges`, "the VM has no egress", "Allow egress, or leave the ranges out.");
}

function parseAddress(value: unknown, field: string): { readonly address?: string } {
  if (value === undefined || value === "") return {};
  // With leading zeros, one address would have several texts, and two VMs could hold it.
  if (typeof value === "string" && IPV4_ADDRESS.test(value) && !/\b0\d/.test(value)) return { address: value };
  throw invalid(field, `${describe(value)} is not an IPv4 address`, "Write it like 10.9.0.5, or leave it out.");
}

function parseBridge(value: unknown, field: string): string {
  if (typeof value === "string" && INTERFACE_NAME.test(value)) return value;
  throw invalid(
    field,
    `${describe(value)} is not the name of a bridge`,
    "Name a bridge that exists on the host, e.g. br0.",
  );
}

function parseMacAddress(value: unknown, field: string): string | undefined {
  if (value === undefined || value === "") return undefined;
  const lower = typeof value === "string" ? value.toLowerCase() : "";
  if (MAC_ADDRESS.test(lower)) return lower;
  throw invalid(
    field,
    `${describe(value)} is not a unicast MAC address`,
    'Use e.g. "52:54:00:12:34:56", or leave it out.',
  );
}
