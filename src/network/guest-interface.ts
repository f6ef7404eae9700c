/** The network interface of a guest: its names, and how a runtime connects it to a private network. */
import type { PublishedPort } from "#model/vm/vm-network.ts";
import { vmDigest } from "#process/vm-digest.ts";

/**
 * The runtime creates the interface, and the plane routes to it:
 *
 *   prepare ─► the runtime creates the interface ─► connect ─► publish ─► … ─► remove
 */
export interface GuestInterfaces {
  /**
   * Waits until this node knows the VM's address and has its network. Removes an interface of an earlier guest.
   * @throws BlixardError NETWORK_UNAVAILABLE; the signal's reason
   */
  prepare(vmId: string, signal: AbortSignal): Promise<PreparedInterface>;
  /**
   * From now on, the guest gets its packets. Idempotent.
   * @param connections what `saveConnections` returned on the node that the guest comes from
   * @throws BlixardError NETWORK_UNAVAILABLE, TOOL_FAILED
   */
  connect(vmId: string, connections?: string): Promise<void>;
  /**
   * Resolves when this node accepts clients at the guest's ports.
   * @param ports with the numbers that this node has chosen
   * @throws BlixardError PORT_TAKEN, NETWORK_UNAVAILABLE; the signal's reason
   */
  publish(vmId: string, ports: readonly PublishedPort[], signal: AbortSignal): Promise<void>;
  /** A service may have had these ports until a moment ago. It waits only briefly for them. */
  waitUntilClosed(ports: readonly PublishedPort[], signal?: AbortSignal): Promise<void>;
  /** Returns whether VMs with the user network get a private one for their ports: see `model/network/publication.ts`. */
  offersOwnNetworks(): boolean;
  /** Returns the state that another node needs to continue the connections of a halted guest. Changes nothing. */
  saveConnections(vmId: string): Promise<string>;
  /**
   * Call this for a guest that boots. Otherwise, what an earlier guest left open would count against its limits for
   * days.
   */
  forgetConnections(vmId: string): Promise<void>;
  /** Returns whether the guest accepts a connection at this TCP port within two seconds. Rules do not apply. */
  isListening(vmId: string, port: number, signal: AbortSignal): Promise<boolean>;
  /** The guest has ended. Idempotent. */
  remove(vmId: string): Promise<void>;
}

export interface PreparedInterface {
  /** The path of the network's namespace, in which the interface must be created. Valid while the daemon runs. */
  readonly namespacePath: string;
  readonly lease: GuestLease;
  readonly mtuBytes: number;
}

/** The guest gets these values by DHCP. The gateway is also its name server. */
export interface GuestLease {
  readonly address: string;
  readonly netmask: string;
  readonly gateway: string;
  readonly domain: string;
  /** The network's own domain comes first. */
  readonly searchDomains: readonly string[];
}

/**
 * The MAC address of the host's end of every tap interface. It is the same on all nodes, so the ARP cache of a guest
 * that moves stays valid. A bridge takes the lowest address of its interfaces, and machines lose their connections to
 * the host when it changes. This one is higher than those of network cards.
 */
export const TAP_ADDRESS = "fe:ff:ff:ff:ff:ff";
export const TAP_PREFIX = "blx";

/**
 * A locally administered unicast address. It does not depend on the node. QEMU's own range, 52:54:00, has only 24 bits
 * for each VM: among 5,000 VMs on one network, two would probably share an address.
 */
export function guestMacAddress(vmId: string): string {
  const own = [...vmDigest(vmId).subarray(8, 13)].map((byte) => byte.toString(16).padStart(2, "0"));
  return ["52", ...own].join(":");
}

/** Names of interfaces have at most 15 characters. */
export function tapNameOf(vmId: string): string {
  return `${TAP_PREFIX}${vmDigest(vmId).toString("hex", 16, 22)}`;
}
