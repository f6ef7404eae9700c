/**
 * Interfaces that the handlers need from the rest of the node. The composition root passes the agent, the image store,
 * the recorder etc., which match structurally.
 */
import type { DescService, Message } from "@bufbuild/protobuf";
import type { Client } from "@connectrpc/connect";
import type { NodeBackups } from "#agent/backups.ts";
import type { ControlPlane } from "#agent/control-plane.ts";
import type { Guests, Machines, NodeLogs, UsageReader } from "#agent/machines.ts";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import type { Access } from "#control/access/access.ts";
import type { AuthorityReplacer } from "#control/access/authority-replacer.ts";
import type { ApplyRequests } from "#control/apply/run/apply-requests.ts";
import type { BackupRequests } from "#control/backup/backup-requests.ts";
import type { Membership } from "#control/cluster/membership.ts";
import type { NodeAdmission } from "#control/cluster/node-admission.ts";
import type { ServerAdmission } from "#control/cluster/server-admission.ts";
import type { Trash } from "#disks/leader/trash.ts";
import type { PlacementRequests } from "#control/moves/placement-requests.ts";
import type { ObjectAdmission } from "#control/objects/object-admission.ts";
import type { Silences } from "#control/problems/silences.ts";
import type { TraceRules } from "#control/trace-rules.ts";
import type { VmAdmission } from "#control/vm/vm-admission.ts";
import type { DiagnoseResponse } from "#gen/api/blixard/node/v1/machine_pb.ts";
import type { CheckNodeResponse } from "#gen/api/blixard/node/v1/problem_pb.ts";
import type {
  DiagnoseTelemetryResponse,
  GetCardinalityRequest,
  GetCardinalityResponse,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import type { ImageStore } from "#image/image-store.ts";
import type { CallHistory } from "#model/calls/call-query.ts";
import type { MemberReport } from "#model/cluster/consensus.ts";
import type { Testimony } from "#model/cluster/judge-silence.ts";
import type { KernelProbe } from "#peer/kernel-probe.ts";
import type { LoopPass } from "#model/cluster/loop-pass.ts";
import type { NodeLink } from "#model/cluster/node-link.ts";
import type { CatalogImage } from "#model/image/image.ts";
import type { TraceHistory } from "#model/telemetry/trace-history.ts";
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import type { LogPart, LogPiece } from "#model/vm/vm-log.ts";
import type { GuestState } from "#runtime/runtime.ts";
import type { ReportedHealth } from "#model/network/service-members.ts";
import type { NetworkPlane, NodePlanes } from "#network/network-plane.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { ImageRepository } from "#store/repositories/image-repository.ts";
import type { CallClaim } from "#model/calls/call-claim.ts";
import type { MemberCounts } from "#telemetry/guest-port.ts";
import type { LogLevel, Telemetry } from "#telemetry/port.ts";
import type { TestNotifier } from "#control/notifier/notifier-requests.ts";
import type { KeyCustody } from "#control/secret/key-custody.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";

/** Every node has these ports, for the methods that are about itself. */
export interface NodePorts extends MachinePorts {
  readonly guests: Guests;
  readonly usage: UsageReader;
  readonly calls: CallHistory;
  readonly memberCounts: Pick<MemberCounts, "coolDown" | "read" | "recall">;
  readonly localPlane: Pick<
    NetworkPlane,
    | "inspect"
    | "probePath"
    | "probePort"
    | "readListeners"
    | "probeChallenges"
    | "readTraffic"
    | "usesOf"
    | "readAddressDrains"
  >;
  readonly readMemberHealth: (vmIds: readonly string[]) => readonly ReportedHealth[];
  /** Absent: the node reads no calls. */
  readonly callReader?: { receiveClaims(nodeId: string, claims: readonly CallClaim[]): void } | undefined;
  readonly localBackups: NodeBackups;
  readonly checkSelf: (signal: AbortSignal) => Promise<CheckNodeResponse>;
  readonly isDiskFull: () => boolean;
  readonly logLevel: { logLevel(): LogLevel; setLogLevel(level: LogLevel): void };
  /** Yields each result, and a summary at the end. @throws BlixardError TOO_MANY_REQUESTS while another diagnosis runs */
  readonly diagnoseTelemetry: (timeoutMs: number, signal: AbortSignal) => AsyncIterable<DiagnoseTelemetryResponse>;
  readonly readCardinality: (request: Omit<GetCardinalityRequest, keyof Message>) => GetCardinalityResponse;
}

/** MachineService needs only these. */
export interface MachinePorts {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly localMachines: Machines & GuestReceiver & NodeLogs;
  readonly examine: (probe: KernelProbe & { readonly nodeId: string }) => Promise<Testimony>;
  readonly traces: TraceReader;
  readonly images: Pick<ImageStore, "readChunk" | "keptManifests">;
  readonly peerRights: PeerRights;
  /** An agent runs no control loops. */
  readonly controlLoops?: () => readonly LoopPass[];
  /** Runs both doctors on this node. */
  readonly diagnose: (signal: AbortSignal) => Promise<Omit<DiagnoseResponse, keyof Message>>;
}

/** A server also has the store, the admission of requests, and the way to other nodes. */
export interface ServerPorts extends NodePorts {
  readonly cache: WatchCache;
  readonly telemetry: Pick<Telemetry, "tracing">;
  readonly newOperationId: () => string;
  readonly contact: ClusterContact;
  readonly maximumVmsPerNode: number;

  readonly admission: VmAdmission;
  readonly placements: PlacementRequests;
  readonly objects: ObjectAdmission;
  readonly applies: ApplyRequests;
  readonly trash: Trash;
  readonly backups: BackupRequests;
  readonly traceRules: TraceRules;
  readonly silences: Silences;
  readonly testNotifier: TestNotifier;
  readonly images: ImageStore;
  readonly manifests: ImageRepository;
  /** The catalog is read for each call, so that changes apply immediately. */
  readonly listCatalog: () => Promise<readonly CatalogImage[]>;

  readonly access: Access;
  readonly membership: Membership;
  readonly replacer: AuthorityReplacer;
  readonly nodeAdmission: NodeAdmission;
  readonly servers: ServerAdmission;
  readonly consensus: ConsensusReader;
  /** Yields a file with everything in the store, in chunks. */
  readonly saveSnapshot: (signal: AbortSignal) => AsyncIterable<Uint8Array<ArrayBuffer>>;
  readonly keys: KeyCustody;
  /** Returns the same port that this node's own agent uses. */
  readonly controlPlaneFor: (nodeId: string, instanceId: string) => ControlPlane;

  readonly nodeClient: NodeClients;
  /** Returns the links from this node to others. */
  readonly nodeLinks: () => readonly NodeLink[];
  /** Finds the node of a VM, which may be this one. @throws BlixardError VM_NOT_ON_NODE */
  readonly machinesOf: (vmId: string) => Machines;
  readonly nodeBackups: (nodeId: string) => NodeBackups;
  readonly planes: NodePlanes;
}

interface ClusterContact {
  readonly clusterId: string;
  readonly clusterName: string;
  /** `host:port` of this node's API for other machines. */
  readonly ownAddress: () => string;
  /** `host:port` for users, if it is another one. */
  readonly publicAddress?: string | undefined;
  /** `host:port` of all servers, including this node. */
  readonly serverAddresses: () => string[];
  readonly certificate: () => TrustMaterial;
}

/**
 * Returns a client for another node.
 * @param until as in `PeerConnections.transport`
 * @throws BlixardError NODE_UNREACHABLE
 */
export type NodeClients = <S extends DescService>(service: S, nodeId: string, until?: AbortSignal) => Client<S>;

/** Receives the guests and logs that other nodes send to this one. */
export interface GuestReceiver {
  /** @throws BlixardError VM_NOT_ON_NODE if the guest is not expected, VM_STATE_CONFLICT, HYPERVISOR_FAILED, DISK_FULL */
  receiveGuest(vmId: string, epoch: number, state: GuestState): Promise<void>;
  /** Stores a piece of a VM's serial log, if there is one. Returns how much this node has of each part. */
  appendLog(vmId: string, piece: LogPiece | undefined): Promise<readonly LogPart[]>;
}

/** Decides what another node may fetch from this one or send to it, besides what only servers may. */
export interface PeerRights {
  needsChunk(nodeId: string, sha256: string): boolean;
  sendsGuest(nodeId: string, vmId: string): boolean;
  /** @throws BlixardError if it has to ask a server, and none answers */
  hasLog(nodeId: string, vmId: string): Promise<boolean>;
}

export interface TraceReader extends TraceHistory {
  ingest(
    spans: readonly RecordedSpan[],
    source: { readonly serviceName: string; readonly caller: string },
  ): { readonly accepted: number };
}

/** Members of the store: the etcd supervisor or client. */
export interface ConsensusReader {
  readonly kind: "embedded" | "external";
  /** All known members, including those that do not respond. @throws BlixardError STORE_UNAVAILABLE */
  members(signal: AbortSignal): Promise<readonly ConsensusMember[]>;
}

/** The version is empty if the member did not respond. */
export interface ConsensusMember extends Omit<MemberReport, "nodeId" | "timeMs"> {
  readonly name: string;
  readonly leader: boolean;
  readonly learner: boolean;
  /** It works and reports no alarm. */
  readonly healthy: boolean;
  /** Undefined if the node is unknown. */
  readonly nodeId: string | undefined;
  /** Time of the member's last report. Undefined if there is none. */
  readonly reportTimeMs: number | undefined;
}
