/** A node, for the scheduler and the API. */
import type { RouteListener, TunnelEndpoint } from "../network/network.ts";
import type { Accelerator, RuntimeDriver } from "../vm/vm.ts";
import type { DriveFault } from "./drive-fault.ts";
import type { NodeVerdict } from "./node-verdict.ts";
import type { Processor } from "./processor.ts";
import type { OwnPorts } from "./own-ports.ts";
import type { GuestRuntime } from "../runtime-version.ts";

export interface NodeResources {
  readonly vcpus: number;
  readonly memoryBytes: number;
  readonly diskBytes: number;
}

/** Resources of several VMs together. */
export interface VmShare extends NodeResources {
  readonly vmCount: number;
}

/** Resources of all VMs on a node. */
export interface NodeAllocation extends VmShare {
  /** The part that stopped VMs hold. */
  readonly stopped: VmShare;
}

/** Address of a node's metrics page, and the labels of its series. */
export interface MetricsEndpoint {
  /** `host:port` for other machines. */
  readonly address: string;
  readonly scheme: "http" | "https";
  readonly path: string;
  /** Labels of its series in Prometheus, scraped or pushed. Source: OTLP to Prometheus, resource attributes. */
  readonly job: string;
  readonly instance: string;
}

/** The exclusive guests of a node run while its heartbeats are confirmed, or while all its witnesses answer. */
export interface NodeGuestLease {
  /** The API addresses of the servers whose guardians its own guardian asks. Empty: only heartbeats count. */
  readonly witnesses: readonly string[];
  /** Its guardian signs its questions to these witnesses, so they refuse unsigned ones in its name. */
  readonly signedWitnesses?: readonly string[] | undefined;
  /** A witness has found that both have ended. So these guests are frozen until the node registers again. */
  readonly hasEnded?: boolean | undefined;
}

/** nodes/<node>, written by the node when it registers. */
export interface NodeRegistration {
  readonly id: string;
  /** Resources available to guests: the host's minus the reserved ones. vCPUs include the node's overcommit ratio. */
  readonly capacity: NodeResources;
  readonly version: string;
  /** Only `rolling-upgrade.ts` reads it. */
  readonly featureLevel?: number | undefined;
  readonly driver: RuntimeDriver;
  readonly accelerator: Accelerator;
  readonly acceleratorReason: string;
  /** The host could have KVM, but guests are emulated. */
  readonly lacksKvm?: boolean | undefined;
  /** Names the limits of guests that do not apply, with the reason. It is absent or empty if all apply. */
  readonly missingLimits?: string | undefined;
  /** The file system of its data directory is full. */
  readonly hasFullDisk?: boolean | undefined;
  /** Absent: the drive with the disks of its VMs is well. */
  readonly driveFault?: DriveFault | undefined;
  readonly hypervisorVersion: string;
  /** Absent: unknown. The node still refuses guests that it cannot run. */
  readonly processor?: Processor | undefined;
  /** Frequency of the time stamp counter that emulated guests see. Absent: unknown, or the node has KVM. */
  readonly tscKhz?: number | undefined;
  /** Containers that boot here get it. Absent: the node has none, or is of release 0.2. */
  readonly guestRuntime?: GuestRuntime | undefined;
  readonly startTimeMs: number;
  readonly server: boolean;
  /** `host:port` of its API for other nodes. */
  readonly apiAddress: string | undefined;
  /** `host:port` of its API for users outside the nodes' network. Absent: it has no other address for them. */
  readonly publicAddress?: string | undefined;
  /** Undefined: it has no metrics page. */
  readonly metrics: MetricsEndpoint | undefined;
  /** Absent: its guests have no deadline, so its VMs start nowhere else until it is removed. */
  readonly guestLease?: NodeGuestLease | undefined;
  /** The public key with which its guardian signs the packets of leases. Absent: the guardian cannot sign. */
  readonly leaseKey?: string | undefined;
  /** Peer address of the node's consensus member, existing or not. Undefined: the node cannot have one. */
  readonly peerUrl: string | undefined;
  /** The version of its etcd program. Empty: it has no usable one. Absent: unknown. */
  readonly etcdVersion?: string | undefined;
  /** IPv4 addresses of the machine when the daemon started, for published ports. Empty: any address, or unknown. */
  readonly hostAddresses: readonly string[];
  /** All IPv4 addresses by which the machine is known, without loopback and floating addresses. Guests never reach them. */
  readonly addresses: readonly string[];
  readonly ownPorts: readonly OwnPorts[];
  readonly routeListeners: readonly RouteListener[];
  /** Nothing checks where its guests with egress connect. */
  readonly isEgressUnguarded?: boolean | undefined;
  /** Absent: it cannot have private networks. */
  readonly tunnel?: TunnelEndpoint | undefined;
  /** Explains why the node has no tunnel, and suggests a fix. */
  readonly noTunnelReason?: string | undefined;
  /** Used by constraints of VMs. */
  readonly labels: Readonly<Record<string, string>>;
  /**
   * Boot of the machine and data directory. While the node is alive, it cannot register from another location, because
   * that would be a copy. Undefined: its daemon has stopped on purpose.
   */
  readonly location: string | undefined;
  /** The run of its daemon, if that found no guests when it started, as after a power failure. */
  readonly emptyInstanceId?: string;
}

export interface Node extends NodeRegistration {
  /** It holds its lease. */
  readonly alive: boolean;
  /** Absent: it answers, or the servers have not judged its silence yet. */
  readonly verdict?: NodeVerdict | undefined;
  /** See `Judgement`. */
  readonly wasDead?: boolean | undefined;
  readonly waitedMs?: number | undefined;
  /** The cluster has this delay for VMs without one of their own (`failover-delay.ts`). */
  readonly failoverDelayMs?: number | undefined;
  /** It was alive at some time since this process started to follow the store. */
  readonly seenAlive: boolean;
  readonly cordoned: boolean;
  /** Its VMs are moved to other nodes where possible. */
  readonly draining: boolean;
  /** An operator has declared that the machine will not return. */
  readonly removed: boolean;
}

/** A machine that has a key of the cluster, but has never registered. Nothing else is known about it. */
export function joiningNode(id: string): Node {
  return {
    id,
    capacity: { vcpus: 0, memoryBytes: 0, diskBytes: 0 },
    version: "",
    driver: "qemu",
    accelerator: "tcg",
    acceleratorReason: "",
    hypervisorVersion: "",
    startTimeMs: 0,
    server: false,
    apiAddress: undefined,
    metrics: undefined,
    peerUrl: undefined,
    hostAddresses: [],
    addresses: [],
    ownPorts: [],
    routeListeners: [],
    labels: {},
    location: undefined,
    alive: false,
    seenAlive: false,
    cordoned: false,
    draining: false,
    removed: false,
  };
}

/** Its daemon was stopped, and is expected back. Until its lease expires, the node counts as alive. */
export function hasStopped({ location }: Pick<NodeRegistration, "location">): boolean {
  return location === undefined;
}

/** The node stops its exclusive guests when it loses contact, so the cluster can start them elsewhere. */
export function isFencing({ guestLease }: Pick<NodeRegistration, "guestLease">): boolean {
  return guestLease !== undefined;
}

/** An operator has declared that the machine will not return. */
export function isGone(node: Node | undefined): boolean {
  return node === undefined || (node.removed && !node.alive);
}
