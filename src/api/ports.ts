/**
 * Interfaces that the handlers need from the rest of the node. The composition root passes the agent, the image store,
 * the recorder etc., which match structurally.
 */
import type { DescService } from "@bufbuild/protobuf";
import type { Client } from "@connectrpc/connect";
import type { MemberReport } from "#model/cluster/consensus.ts";
import type { TraceQuery, TraceSummary } from "#model/telemetry/trace-search.ts";
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import type { LogPart, LogPiece } from "#model/vm/vm-log.ts";
import type { GuestState } from "#runtime/runtime.ts";
import type { VolumeFile } from "#model/vm/vm-volumes.ts";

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
  /** The file of a detached volume. @throws BlixardError DISK_MISSING */
  readVolume(file: VolumeFile): AsyncIterable<Uint8Array>;
}

/** Decides what another node may fetch from this one or send to it, besides what only servers may. */
export interface PeerRights {
  needsChunk(nodeId: string, sha256: string): boolean;
  needsVolume(nodeId: string, file: VolumeFile): boolean;
  sendsGuest(nodeId: string, vmId: string): boolean;
}

/** Traces on this node: the span recorder. */
export interface TraceReader {
  trace(
    traceId: string,
  ): { readonly spans: readonly RecordedSpan[]; readonly droppedSpans: number; readonly exported: boolean } | undefined;
  ingest(
    spans: readonly RecordedSpan[],
    source: { readonly serviceName: string; readonly caller: string },
  ): { readonly accepted: number };
  /** Returns the spans that the guests of these projects have sent. */
  guestTrace(
    traceId: string,
    projects: TraceQuery["projects"],
  ): Promise<{ readonly spans: readonly RecordedSpan[]; readonly droppedSpans: number }>;
  search(query: TraceQuery): Promise<readonly TraceSummary[]>;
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

/** Checks this node's telemetry: the doctor. */
export interface TelemetryDoctor {
  /**
   * Yields each result when it is available, and a summary at the end.
   * @throws BlixardError TOO_MANY_REQUESTS while another diagnosis runs
   */
  diagnose(options: { readonly timeoutMs: number; readonly signal: AbortSignal }): AsyncIterable<TelemetryDoctorEvent>;
}

export type TelemetryDoctorEvent =
  | { readonly kind: "check"; readonly check: TelemetryCheck }
  | { readonly kind: "summary"; readonly summary: TelemetrySummary };

type TelemetryCheckOutcome = "ok" | "warning" | "failed" | "skipped";

export interface TelemetryCheck {
  readonly target: string;
  readonly signal?: string;
  readonly step: string;
  readonly outcome: TelemetryCheckOutcome;
  readonly durationMs: number;
  readonly message: string;
  readonly finding?: string;
  readonly fix?: string;
}

export interface TelemetrySummary {
  readonly outcome: TelemetryCheckOutcome;
  readonly ok: number;
  readonly warnings: number;
  readonly failed: number;
  readonly skipped: number;
  readonly traceId: string;
}

/** Number of series of this node's metrics. */
export interface CardinalityReader {
  read(options: { readonly additionalVms: number; readonly additionalAttributeValues: number }): CardinalityReading;
}

export interface CardinalityReading {
  readonly metrics: readonly MetricCardinality[];
  readonly series: number;
  readonly samples: number;
  /** Current number of VMs, on which the forecast is based. */
  readonly vms: number;
  readonly forecast: CardinalityForecast;
}

export interface MetricCardinality {
  readonly name: string;
  readonly prometheusName: string;
  readonly instrument: string;
  readonly series: number;
  readonly samples: number;
  readonly limit: number;
  readonly overflows: number;
  readonly attributes: readonly { readonly name: string; readonly distinctValues: number }[];
  readonly perVm: boolean;
  readonly forecast: CardinalityForecast;
}

export interface CardinalityForecast {
  readonly seriesWithAdditionalVms: number;
  readonly seriesWithAdditionalAttribute: number;
  readonly vmsUntilLimit: number | undefined;
}
