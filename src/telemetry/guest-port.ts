/**
 * The port for the telemetry of guests. The agent says who a guest is and what the host did to it, the API's receiver
 * hands in what its programs send, and telemetry stamps, limits, keeps and forwards that.
 *
 * Times here are Unix times in ms by the guest's clock, because the node never changes the times that a guest sends.
 */
import type { httpServer } from "#gen/telemetry/spans.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { CallTree, ObservedCalls } from "#model/calls/observed-calls.ts";
import type { StatementCounts } from "#model/group/query-counts.ts";
import type {
  CountSource,
  ExampleSpan,
  MemberReading,
  PastPeriod,
  RequestCounts,
} from "#model/group/request-counts.ts";
import type { OwnerIdentity, VmIdentity } from "#model/telemetry/vm-attributes.ts";
import type { SpanAttributes } from "#model/telemetry/recorded-span.ts";
import type { LogRecord } from "#model/log/log-query.ts";
import type { AttributesOf } from "./port.ts";
import type { SecretMask } from "#model/secret/secret-mask.ts";

export type GuestSignal = "traces" | "metrics" | "logs";

/** The maximum size of one request, before and after it is unpacked. gRPC's usual limit. */
export const MAXIMUM_GUEST_REQUEST_BYTES = 4 * 1024 * 1024;

export interface GuestTelemetry {
  /** Each VM may send at this rate in the long run. */
  readonly bytesPerSecond: number;
  /** Call it once for each machine. */
  open(source: GuestSource): GuestInlet;
  /**
   * Keeps and forwards the spans of requests that this node has passed to a VM on any node.
   * @param vm its ID and name are empty if no VM got the requests
   * @returns false if they were dropped, because the destinations of projects are not known yet
   */
  recordEdgeSpans(vm: VmIdentity & Pick<GuestSource, "owner">, spans: readonly EdgeSpan[]): boolean;
  readonly members: MemberCounts;
  readonly calls: CallTelemetry;
}

/** Takes the calls that the node reads from the traffic of its guests. All its times are those of the node. */
export interface CallTelemetry {
  /** It stays for a minute after the VM's machine has ended, for the last calls. Undefined: the VM is not here. */
  inletOf(vmId: string): CallInlet | undefined;
  /** The listener gets the spans that the edge of this node has kept. */
  onEdgeSpans(listener: (vmId: string, spans: readonly EdgeSpan[]) => void): Disposable;
}

export interface CallInlet {
  /** Adds the calls to the VM's metrics. Returns them without the VM's secrets. */
  count(observed: readonly ObservedCalls[]): readonly ObservedCalls[];
  /**
   * Keeps and forwards the spans that no SDK in the guest reports. It may wait some seconds for that SDK.
   * @returns the span that stands for the root and for each child, if one is known. Undefined: the tree was dropped
   */
  record(tree: CallTree): Promise<readonly (TraceContext | undefined)[] | undefined>;
  /** Keeps and forwards what else the node knows about a call to this VM. */
  recordSpan(span: CallDetail): void;
}

export interface CallDetail {
  readonly parent: TraceContext;
  readonly name: string;
  readonly startTimeMs: number;
  readonly endTimeMs: number;
  readonly attributes: SpanAttributes;
}

/** The requests of members of groups and of single VMs, as far as this node sees them. */
export interface MemberCounts {
  /** Do not keep the counter: that of an idle member is removed. */
  counterOf(vmId: string, source: CountSource): RequestCounter;
  /** Counts what was read from the traffic of a VM of this node. */
  addTraffic(
    vmId: string,
    source: "calls" | "queries",
    counts: RequestCounts,
    parts?: readonly StatementCounts[],
  ): void;
  /** The VM's programs have just started again. */
  coolDown(vmId: string): void;
  /** @param role its part in a comparison, which takes its counts. Undefined: only its load is read */
  read(vmId: string, role: "new" | "old" | undefined): Pick<MemberReading, "isDisturbed" | "sources">;
  recall(vmId: string, period: PastPeriod): Pick<MemberReading, "isDisturbed" | "sources">;
}

export interface RequestCounter {
  /** Counts requests that have just ended. */
  add(requests: number, failures: number, durationMs?: number): void;
  /** Counts the requests since a program's last export. */
  addExport(counts: RequestCounts, requestsPerSecond: number): void;
  setWaiting(count: number): void;
  /** If true, keep the request's trace, and call `keepExample`. */
  wantsExample(isFailed: boolean, durationMs: number): boolean;
  keepExample(isFailed: boolean, durationMs: number, span: ExampleSpan): void;
}

/** The node itself asks a guest for this path. */
export interface HttpCheck {
  readonly path: string;
  readonly intervalMs: number;
}

/** It is the root of its trace. Its times are those of the node. */
export interface EdgeSpan {
  readonly context: TraceContext;
  readonly name: string;
  readonly startTimeMs: number;
  readonly endTimeMs: number;
  readonly failure: string | undefined;
  readonly attributes: AttributesOf<typeof httpServer>;
  /** The client claims to be this span. */
  readonly caller: TraceContext | undefined;
  /** The evidence of a release may name it, so it stays longest. */
  readonly isExample?: boolean;
  /** The proxy has called the VM from this port. */
  readonly sourcePort?: number | undefined;
}

export interface GuestSource extends VmIdentity {
  readonly owner?: OwnerIdentity | undefined;
  /** The VM's telemetry is off. The calls that the node reads then stay in the cluster. */
  readonly isOff?: boolean;
  checks?(): readonly HttpCheck[];
  /** The guest's clock minus the node's. */
  clockOffsetMs?(): number;
  /** Changes when the guest boots or continues from a template. It stays when the guest moves. */
  bootId(): string;
  /** Absent: nothing is hidden. */
  readonly secretMask?: SecretMask;
  causes(): readonly GuestCause[];
  interruptions(): readonly Interruption[];
  /** Some interruptions are only measured now and then, and may be missing for this long. */
  interruptionLagMs(): number;
  /** Adds log records to the VM's log. A record without a time has 0. It never rejects. */
  keepRecords(records: readonly LogRecord[]): Promise<void>;
}

/** A boot or a command. Traces that begin during it are linked to it. */
export interface GuestCause {
  readonly relation: "boot" | "command";
  readonly context: TraceContext;
  readonly startTimeMs: number;
  /** Infinity while it lasts. */
  readonly endTimeMs: number;
}

/** A time in which the host kept the guest from working. */
export interface Interruption {
  /** `halted`: nothing ran in the guest. `waited`: its writes did not complete. `throttled`: it ran part of the time. */
  readonly kind: "halted" | "waited" | "throttled";
  readonly startTimeMs: number;
  readonly endTimeMs: number;
  /** The guest lost this share of the time, from 0 to 1. Default 1. */
  readonly share?: number;
  /** The reason as people read it: "node-2 was drained". */
  readonly reason: string;
  readonly cause: TraceContext | undefined;
}

export interface GuestInlet extends Disposable {
  receive(request: GuestRequest): Promise<GuestAnswer>;
  /** Counts a request or a connection that did not get as far as `receive`. */
  countRefusal(reason: GuestRefusal): void;
  reportSystem(figures: SystemFigures): void;
  /** Ends the series of the last report. Otherwise Prometheus would show their values for five more minutes. */
  endSystem(): void;
  /**
   * Forwards the output of `journalctl -o export`, and reads it no faster than the VM's limit allows.
   * @param onCursor everything up to this entry was forwarded
   * @returns "gap" if it has stopped because entries are missing after the last cursor
   * @throws errors of `output`; the reason of `signal`
   */
  forwardJournal(
    output: AsyncIterable<Uint8Array>,
    onCursor: (cursor: string) => void,
    signal: AbortSignal,
  ): Promise<"ended" | "gap">;
}

export const guestCompressions = ["gzip", "zstd"] as const;

/** An OTLP export request. */
export interface GuestRequest {
  readonly signal: GuestSignal;
  readonly encoding: "protobuf" | "json";
  readonly compression: (typeof guestCompressions)[number] | undefined;
  readonly body: Buffer;
}

/** Only the first two are worth a retry. */
export type GuestRefusal = "rate_limited" | "unavailable" | "too_large" | "malformed" | "unsupported";

export type GuestAnswer =
  /** `message` says what was dropped and why. It is empty if nothing was. */
  | { readonly kind: "accepted"; readonly droppedItems: number; readonly message: string }
  | { readonly kind: "refused"; readonly reason: GuestRefusal; readonly message: string };

export interface SystemFigures {
  /** Averages over 1, 5 and 15 minutes. */
  readonly load: readonly [number, number, number];
  readonly memory: { readonly totalBytes: number; readonly availableBytes: number };
  readonly fileSystems: readonly {
    readonly mountPoint: string;
    readonly device: string;
    readonly type: string;
    readonly totalBytes: number;
    readonly usedBytes: number;
    readonly availableBytes: number;
  }[];
}
