/**
 * A private network, as nodes know it. Addresses are IPv4 in dotted form.
 *
 * The first address of the range belongs to the network itself: on every node, it is the gateway, the name server and
 * the DHCP server of the guests.
 */
import type { OwnerIdentity } from "../telemetry/vm-attributes.ts";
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
  /** Traffic between nodes goes through WireGuard. */
  readonly isEncrypted: boolean;
  /** Its guests have this MTU. It never changes. */
  readonly mtuBytes: number;
  /** It belongs to one VM, and also answers at the addresses of the user network: see `publication.ts`. */
  readonly isUserNetwork?: boolean | undefined;
}

/** A VM in a network. It has its address from its creation until it is deleted. */
export interface NetworkMember {
  /** The ID of the VM. */
  readonly id: string;
  readonly networkId: string;
  readonly name: string;
  readonly aliases?: readonly string[];
  readonly labels: Readonly<Record<string, string>>;
  readonly owner?: OwnerIdentity;
  readonly address: string;
  /** The only node that may answer for it. Undefined: it is not placed. */
  readonly nodeId: string | undefined;
  /** Increases with every placement. */
  readonly epoch: number;
  /** Its guest is being sent to this node. */
  readonly nextNodeId: string | undefined;
  /** The services that send it new connections: they select it, it is ready, and it passes their checks or is their last resort. */
  readonly serviceIds: readonly string[];
  /** One of its programs restarts, and the requests of these services wait for that unless another VM serves. */
  readonly awaitingServiceIds?: readonly string[];
  readonly isReady?: boolean;
  /** Its guest has ended, and no new one has started yet. */
  readonly hasEnded?: boolean;
  /** It has come to its node because the previous one was lost. */
  readonly hasFailedOver?: boolean;
  /** Only the guest that is about to end has this network and address. */
  readonly isFormer?: boolean | undefined;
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
  /** It stands for a group, and forwards every port. A declared service with its name leaves it the other ports. */
  readonly isGroup?: boolean;
  readonly aliases?: readonly string[];
  /** The address is in the network's range. Undefined: it has no address and no name there, only published ports. */
  readonly address: string | undefined;
  readonly selector: Selector;
  /** Only a group has none. */
  readonly ports: readonly ServicePort[];
  /**
   * An address of the LAN that one healthy node has at a time. Each port answers there at its published number, or else
   * at its own. Services and routes of one project can share the address.
   */
  readonly floatingAddress: string | undefined;
  /** Each TCP connection from a node's proxy begins with the client's address, in version 2 of the PROXY protocol. */
  readonly sendsProxyHeader: boolean;
  readonly check: HealthCheck | undefined;
  /** A VM that is about to stop has at most this long to finish its requests. */
  readonly drainTimeoutMs: number;
}

export interface ServicePort {
  readonly protocol: "tcp" | "udp";
  readonly port: number;
  /** The port of the VMs. */
  readonly targetPort: number;
  /** Every node accepts connections at this address and port of its own. */
  readonly published: { readonly hostAddress: string; readonly hostPort: number } | undefined;
}

/**
 * The node of a VM runs it against this TCP port of the VM for as long as the guest runs. HTTP passes with a status of 200
 * to 399. HTTPS does not verify the guest's certificate. For gRPC, an empty `service` asks about the whole server.
 */
export type HealthCheck = { readonly port: number; readonly timeoutMs?: number } & (
  | { readonly kind: "tcp" }
  | { readonly kind: "http" | "https"; readonly path: string; readonly host: string | undefined }
  | { readonly kind: "grpc"; readonly service: string; readonly host: string | undefined }
);

export const CHECK_USER_AGENT = "blixard-health-check";
export const DEFAULT_CHECK_TIMEOUT_MS = 2000;

/** It is also the pause between two checks, because HAProxy has only one setting for both that each check can choose. */
export function timeoutOfCheck({ timeoutMs }: { readonly timeoutMs?: number | undefined }): number {
  return timeoutMs ?? DEFAULT_CHECK_TIMEOUT_MS;
}

/** The HTTP requests that a route takes. Every node answers them. */
export interface RouteEntrance {
  readonly id: string;
  readonly project: string;
  readonly name: string;
  /** Lower-case ASCII, without a dot at its end. A leading `*.` stands for exactly one label. */
  readonly host: string;
  /** Further hosts. */
  readonly aliases?: readonly string[];
  /** A prefix of whole segments, such as `/api`. Only `/` ends with a slash. */
  readonly path: string;
  /** With a certificate, the route answers HTTPS, and redirects HTTP. */
  readonly certificateId: string | undefined;
  /** The ranges of load balancers whose `X-Forwarded-*` headers count. */
  readonly trustedProxies?: readonly string[];
}

/** A route that sends its clients elsewhere. It belongs to no network. */
export interface RouteRedirect extends RouteEntrance {
  /** It replaces the host and the path, and has no slash at its end. */
  readonly url: string;
}

/** A route that sends its requests to a service. */
export interface NetworkRoute extends RouteEntrance {
  /** The network of its service. */
  readonly networkId: string;
  readonly serviceId: string;
  /** The TCP port of the VMs. */
  readonly targetPort: number;
  /** What the proxy speaks to the VMs. Requests of gRPC always use HTTP/2. */
  readonly protocol: "http1" | "http2";
  /** The VMs get the requests without `path`. */
  readonly stripsPrefix?: boolean;
  /** A cookie keeps each client with one VM. */
  readonly isSticky?: boolean;
  readonly floatingAddress: string | undefined;
  /** How long a VM may be silent while it has a request. */
  readonly timeoutMs: number;
  /** This share of its requests begins a trace, from 0 to 1. */
  readonly samplingRatio: number;
}

/** A node answers routes here, and at the same port of their floating addresses. It is open only while it is needed. */
export interface RouteListener {
  readonly scheme: "http" | "https";
  readonly address: string;
  readonly port: number;
}

export interface EdgeCertificate {
  readonly id: string;
  readonly project: string;
  readonly name: string;
  readonly hosts: readonly string[];
  /** It is ordered for these of its hosts, but not issued for them yet. Their routes go on without TLS. */
  readonly pendingHosts?: readonly string[];
  /** Undefined: the authority has not issued it yet. */
  readonly issued: { readonly chainPem: string; readonly keyPem: string; readonly expiryTimeMs: number } | undefined;
  /** With this thumbprint of the ACME account, every node answers the HTTP-01 challenges for `hosts` without state. */
  readonly challengeThumbprint: string | undefined;
}

export type CheckResult = Omit<VmCheck, "serviceName">;

/** Other nodes send a node's packets to this endpoint. It is part of the node's registration. */
export interface TunnelEndpoint {
  readonly address: string;
  /** UDP port of VXLAN. */
  readonly port: number;
  /** Undefined: the node has no WireGuard. The private key never leaves the node. */
  readonly wireGuard: { readonly publicKey: string; readonly port: number } | undefined;
  /** The largest packet that reaches the address in one piece. Default: `PATH_MTU.default`. */
  readonly mtuBytes?: number | undefined;
}

/** A node that can take part in private networks. */
export interface NetworkPeer extends TunnelEndpoint {
  /** The ID of the node. */
  readonly id: string;
  /** The cluster has not given it up, and it is not being drained. */
  readonly isHealthy: boolean;
  /** The cluster has given it up. Its machine may still work. */
  readonly isLost?: boolean;
  /** It publishes services at these addresses. Absent: they are not known. */
  readonly hostAddresses?: readonly string[];
}

/** The full names of a network's VMs and services end with this. */
export function domainOf(networkName: string): string {
  return `${networkName}.internal`;
}

/** A floating address at which a node still serves clients. */
export interface AddressDrain {
  readonly address: string;
  /** Another node gets the new clients. */
  readonly hasMoved: boolean;
  /** The connections that have stayed here after the move. */
  readonly connectionCount: number;
}
