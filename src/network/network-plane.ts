/**
 * The data plane of private networks on one node. The daemon tells it what the cluster wants. Packets, names and
 * published services then go on without the daemon.
 */
import type {
  AddressDrain,
  CheckResult,
  EdgeCertificate,
  NetworkMember,
  NetworkPeer,
  NetworkRoute,
  NetworkRule,
  NetworkService,
  PortRange,
  PrivateNetwork,
  RouteRedirect,
  TunnelEndpoint,
} from "#model/network/network.ts";
import type { RecentRequests, ServiceTraffic } from "#model/network/traffic.ts";
import type { Listener } from "#model/network/listeners.ts";
import type { HostListener, ListenerState } from "#model/network/host-listener.ts";
import type { GuestInterfaces } from "./guest-interface.ts";

export interface NetworkPlane {
  /** Tests the host, and takes over what an earlier daemon has left. Call this first. */
  start(): Promise<NetworkSupport>;
  /**
   * Returns at once. Changes that arrive while one is being applied are joined. What fails is tried again, and
   * `inspect` shows it. The cost depends on the size of the change, not of the network.
   */
  update(change: NetworkChange): void;
  /** Called when the result of a health check of a guest on this node changes, with all results of that VM. */
  onChecks(listener: (vmId: string, results: readonly CheckResult[]) => void): void;
  /** Waits for earlier changes. Undefined: this node does not have the network. */
  inspect(networkId: string): Promise<NetworkReport | undefined>;
  /** Returns what `inspect` finds wrong in all networks. It neither waits for changes nor reads the flows. */
  listFaults(): Promise<readonly NetworkFault[]>;
  /** Sends small and full packets to another node, through the tunnel that the network uses. */
  probePath(networkId: string, nodeId: string, signal: AbortSignal): Promise<PathReport>;
  /** Connects to a TCP port of a guest on this node. Rules do not apply. */
  probePort(vmId: string, port: number, signal: AbortSignal): Promise<PortState>;
  /** Says whether this node accepts clients at each of the ports. Waits for earlier changes. */
  readListeners(listeners: readonly HostListener[]): Promise<readonly ListenerState[]>;
  /** Asks this node's proxy as an ACME server would. Returns what is wrong with the answers, if anything. */
  probeChallenges(challenges: Challenges, signal: AbortSignal): Promise<string | undefined>;
  /** Returns what this node's proxy has counted. Undefined: it does not have the service. */
  readTraffic(serviceId: string, historyMs: number): Promise<ServiceTraffic | undefined>;
  /** Leaves out the services to which this node's proxy has passed no requests lately. */
  listRecentRequests(): readonly RecentRequests[];
  /** Undefined: the VM is not on this node, or no service gives it time for its requests. */
  planDrain(vmId: string): DrainPlan | undefined;
  /**
   * Tells what this node still sends to a VM of any node. Waits for earlier changes.
   * @param homeId the node that asks. It learns nothing about the VMs of others
   * @throws BlixardError NETWORK_UNAVAILABLE or TOOL_FAILED if this node cannot tell
   */
  usesOf(vmId: string, homeId: string): Promise<MemberUses>;
  /** Returns the floating addresses at which this node still serves clients. */
  readAddressDrains(): Promise<readonly AddressDrain[]>;
  /** The runtime connects its guests through this. */
  readonly guests: GuestInterfaces;
  /** Stops following. Traffic goes on. */
  stop(): Promise<void>;
}

export type NetworkSupport =
  | { readonly kind: "supported"; readonly endpoint: TunnelEndpoint }
  /** @param reason what is missing, and how to get it */
  | { readonly kind: "unsupported"; readonly reason: string };

/** A node gets the networks in which it has a VM, and those with a published service or a route, with all their parts. */
export interface NetworkChange {
  /** This is everything: what it does not contain is gone. */
  readonly isComplete: boolean;
  readonly networks: Changed<PrivateNetwork>;
  readonly members: Changed<NetworkMember>;
  readonly rules: Changed<NetworkRule>;
  readonly services: Changed<NetworkService>;
  readonly routes: Changed<NetworkRoute>;
  /** Absent: there are none, or none has changed. */
  readonly redirects?: Changed<RouteRedirect>;
  readonly certificates: Changed<EdgeCertificate>;
  /** Includes this node. */
  readonly peers: Changed<NetworkPeer>;
  /** The services that each member has served, as an earlier daemon has recorded them. */
  readonly servedIds?: ReadonlyMap<string, readonly string[]>;
}

/** The changed values by ID. Undefined: it is gone. */
export type Changed<Value> = ReadonlyMap<string, Value | undefined>;

/** Describes a network as one node sees it. */
export interface NetworkReport {
  /** Each text describes a problem on this node and its fix. */
  readonly problems: readonly string[];
  /**
   * The flows of the last minutes, to and from guests on this node. Only the node that decided about a flow reports it.
   */
  readonly flows: readonly NetworkFlow[];
  /** There were more flows than the node keeps. */
  readonly isTruncated: boolean;
  /** Result of the last regular probe of each node that has VMs of the network. */
  readonly paths: readonly PathReport[];
  /** The floating addresses of the network's services and routes that this node has. */
  readonly floatingAddresses: readonly string[];
}

export interface NetworkFault {
  readonly networkId: string;
  readonly message: string;
  /** It is about the path to this node. Empty: it is not about a path. */
  readonly otherNodeId: string;
}

export interface NetworkFlow {
  readonly sourceAddress: string;
  readonly targetAddress: string;
  readonly protocol: PortRange["protocol"];
  readonly port: number;
  readonly verdict: "allowed" | "refused";
  /** The number of packets from the source to the target. */
  readonly packets: number;
  readonly bytes: number;
}

export interface PathReport {
  readonly nodeId: string;
  /** `blocked`: no packet arrives. `small_mtu`: only small ones do. */
  readonly state: "good" | "blocked" | "small_mtu";
  /** Describes the finding, and suggests a fix. */
  readonly message: string;
}

export interface Challenges {
  readonly hosts: readonly string[];
  /** See `EdgeCertificate.challengeThumbprint`. */
  readonly thumbprint: string;
}

export interface DrainPlan {
  readonly timeoutMs: number;
  /** These nodes may carry clients to the VM. */
  readonly nodeIds: ReadonlySet<string>;
}

export interface MemberUses {
  /** The VM may still get new requests or connections of a service. */
  readonly isMember: boolean;
  /** The number of requests and TCP connections that it has got through services, and that have not ended. */
  readonly inProgress: number;
}

/** `silent`: the guest neither accepts nor refuses the connection. */
export type PortState = "listening" | "refused" | "silent";

export interface PortReport {
  readonly state: PortState;
  /** Undefined: the port accepts connections, or the guest cannot say where it listens. */
  readonly listeners?: readonly Listener[] | undefined;
}

/** The planes of all nodes, for servers. The first parameter is the node that answers. Every method throws if it does not. */
export interface NodePlanes {
  inspect(nodeId: string, networkId: string, signal: AbortSignal): Promise<NetworkReport | undefined>;
  probePath(nodeId: string, networkId: string, toNodeId: string, signal: AbortSignal): Promise<PathReport>;
  probePort(nodeId: string, vmId: string, port: number, signal: AbortSignal): Promise<PortReport>;
  readListeners(
    nodeId: string,
    listeners: readonly HostListener[],
    signal: AbortSignal,
  ): Promise<readonly ListenerState[]>;
}
