/**
 * The published ports of a VM are a service whose only member is that VM. The service has the VM's ID. Pure.
 *
 * A service needs a network. So a VM with the user network gets a private one of its own, which looks the same to its
 * guest. Where that is impossible or gains nothing, the hypervisor forwards the ports itself, on the VM's node only.
 *
 * Servers derive the service, so the spec stays the user's, and no second record can disagree with it. One network for
 * all VMs with the user network could not give each its own egress and the address 10.0.2.15. The tap has no offloads
 * and one queue. That costs speed, but one template then serves VMs with and without ports, and a guest can move to a
 * node without root.
 */
import { type PublishedPort, suitsEveryNode, type VmNetwork } from "../vm/vm-network.ts";
import type { ServicePort, TunnelEndpoint } from "./network.ts";

/** The service selects its VM by this label, whose value is the VM's ID. No user can set it, because of the colon. */
export const PUBLISHER_LABEL = ":publisher";

const PORT_COUNT = 2 ** 16;
/** The tunnel IDs from this one on are those of single VMs' networks. */
export const FIRST_OWN_TUNNEL_ID = 2 ** 24 - 2 * PORT_COUNT;

/** Returns the port for which the VM wants a network of its own, if there is one. */
export function findPortForOwnNetwork(network: VmNetwork): PublishedPort | undefined {
  return network.kind === "user" ? network.ports.find(suitsEveryNode) : undefined;
}

/** The port belongs to one VM of the cluster, so the ID is unique without a record. */
export function ownTunnelIdOf({ protocol, hostPort }: PublishedPort): number {
  return FIRST_OWN_TUNNEL_ID + (protocol === "udp" ? PORT_COUNT : 0) + hostPort;
}

/** All nodes that a node on loopback reaches share its ports anyway. @param tunnel undefined: the node has no networks */
export function offersOwnNetworks(tunnel: Pick<TunnelEndpoint, "address"> | undefined): boolean {
  return tunnel !== undefined && !tunnel.address.startsWith("127.");
}

export function servicePortOf({ hostAddress, hostPort, guestPort, protocol }: PublishedPort): ServicePort {
  const published = hostPort === 0 ? undefined : { hostAddress, hostPort };
  return { protocol, port: hostPort || guestPort, targetPort: guestPort, published };
}
