/**
 * A private network, as nodes know it. Addresses are IPv4 in dotted form.
 *
 * The first address of the range belongs to the network itself: on every node, it is the gateway, the name server and
 * the DHCP server of the guests.
 */
import type { LabelTerm } from "../vm/label-term.ts";
import type { VmCheck } from "../vm/vm.ts";

export interface PrivateNetwork {
  readonly id: string;
  /** Its VMs and services are `NAME.<name>.internal`. Only unique in its project. */
  readonly name: string;
  readonly project: string;
  /** An address range such as "10.9.0.0/16". It never changes, and may overlap with the range of another network. */
  readonly range: string;
  /** VXLAN network identifier. Unique in the cluster. */
  readonly tunnelId: number;
  /** Guests may open connections to the outside. */
  readonly egress: boolean;
  /** Private ranges that egress reaches, too. */
  readonly egressRanges: readonly string[];
  /** Traffic between nodes goes through WireGuard. It never changes. */
  readonly isEncrypted: boolean;
}

/** A VM in a network. It has its address from its creation until it is deleted. */
export interface NetworkMember {
  /** The ID of the VM. */
  readonly id: string;
  readonly networkId: string;
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly address: string;
  /** The only node that may answer for it. Undefined: it is not placed. */
  readonly nodeId: string | undefined;
  /** Increases with every placement. */
  readonly epoch: number;
  /** Its guest is being sent to this node. */
  readonly nextNodeId: string | undefined;
  /** The services that send it new connections: they select it, it is ready, and it passes their checks. */
  readonly serviceIds: readonly string[];
}

/** A VM must match all terms. Without terms, every VM matches. */
export type Selector = readonly LabelTerm[];

/** For ICMP, the ports have no meaning. */
export interface PortRange {
  readonly protocol: "tcp" | "udp" | "icmp";
  readonly first: number;
  readonly last: number;
}

/** Allows connections. A VM that `to` of any rule matches accepts only what rules allow; others accept everything. */
export interface NetworkRule {
  readonly id: string;
  readonly networkId: string;
  readonly name: string;
  /** `outside`: clients of published services. A selector matches them only if it has no terms. */
  readonly from: Selector | "outside";
  readonly to: Selector;
  /** Ports of the VM, not of a service. Empty: all protocols and ports. */
  readonly ports: readonly PortRange[];
}

/** One name and address for several VMs. */
export interface NetworkService {
  readonly id: string;
  readonly networkId: string;
  readonly name: string;
  /** The address is in the network's range. */
  readonly address: string;
  readonly selector: Selector;
  readonly protocol: "tcp" | "udp";
  readonly port: number;
  /** The port of the VMs. */
  readonly targetPort: number;
  /** Every node accepts connections at this address and port of its own. */
  readonly published: { readonly hostAddress: string; readonly hostPort: number } | undefined;
  /** An address of the LAN that one healthy node has at a time. It answers at the published port, or else at `port`. */
  readonly floatingAddress: string | undefined;
  readonly check: HealthCheck | undefined;
}

/** The node of a VM runs it against the target port for as long as the guest runs. HTTP: a status of 200 to 399 passes. */
export type HealthCheck = { readonly kind: "tcp" } | { readonly kind: "http"; readonly path: string };

export type CheckResult = Omit<VmCheck, "serviceName">;

/** Other nodes send a node's packets to this endpoint. It is part of the node's registration. */
export interface TunnelEndpoint {
  readonly address: string;
  /** UDP port of VXLAN. */
  readonly port: number;
  /** Undefined: the node has no WireGuard. The private key never leaves the node. */
  readonly wireGuard: { readonly publicKey: string; readonly port: number } | undefined;
}

/** A node that can take part in private networks. */
export interface NetworkPeer extends TunnelEndpoint {
  /** The ID of the node. */
  readonly id: string;
  /** It is alive, and is not being drained. */
  readonly isHealthy: boolean;
  /** It publishes services at these addresses. Absent: they are not known. */
  readonly hostAddresses?: readonly string[];
}

/** All guests have this MTU. It leaves room for VXLAN inside WireGuard on a path of 1500 bytes. */
export const GUEST_MTU_BYTES = 1390;

/** The full names of a network's VMs and services end with this. */
export function domainOf(networkName: string): string {
  return `${networkName}.internal`;
}
