/**
 * Declares a server's query for one page of logs, and the nodes' answers. Nobody remembers a reader: its cursor has an
 * offset for each part of each VM's log (`vm/vm-log.ts`). Offsets are the same on every node, so a reader continues
 * after a move or a restart without a gap or a repetition.
 */
import type { EarlierStay } from "../vm/vm-log.ts";

export const logSourceKinds = ["group", "job", "service", "vm"] as const;
export const logOrigins = ["output", "otlp", "kernel"] as const;
export const logSeverities = ["trace", "debug", "info", "warn", "error", "fatal"] as const;
/** Entries with this origin say what a log lacks. */
export const NOTICE = "blixard";

export const logQueryLimits = {
  pageSize: 1_000,
  pageLength: 512 * 1024,
  searchLength: 256,
  presentVms: 1_000,
  deletedVms: 1_500,
  /** A cursor of this size still fits into a request of the console. */
  parts: 3_500,
} as const;

/** Texts that are unknown are empty. */
export interface LogRecord {
  readonly timeMs: number;
  readonly severity: string;
  readonly text: string;
  readonly traceId: string;
  readonly spanId: string;
  readonly attributes: Readonly<Record<string, string>>;
}

export interface LogEntry extends LogRecord {
  readonly vmId: string;
  readonly vmName: string;
  readonly version: number;
  readonly origin: string;
  /** Only output of a VM with several programs has it. */
  readonly program?: string | undefined;
  /** A server adds it to the output of a Compose service. */
  readonly service?: string | undefined;
}

/** `LogFilter` of the API explains the fields. */
export interface LogFilter {
  /** 0: any time. */
  readonly sinceMs: number;
  /** 0: any time. */
  readonly untilMs: number;
  readonly search: string;
  readonly version: number;
  readonly severity: string;
  readonly traceId: string;
  readonly origins: readonly string[];
  readonly program?: string | undefined;
}

export interface LogQuery {
  /** A later project may have the same name. */
  readonly projectId: string;
  /** These VMs are placed on the node. */
  readonly present: readonly PresentVm[];
  /** The store has forgotten deleted VMs, so the node chooses them. */
  readonly deleted?: DeletedVmChoice | undefined;
  readonly deletedLimit: number;
  readonly filter: LogFilter;
  readonly cursor: LogCursor;
  readonly pageSize: number;
}

export interface PresentVm {
  readonly id: string;
  readonly name: string;
  readonly version: number;
  readonly earlier: readonly EarlierStay[];
}

export interface DeletedVmChoice {
  /** One of `logSourceKinds`. Empty: the name is that of a VM or of its owner. */
  readonly kind: string;
  /** For a service, this is the name of its network. */
  readonly name: string;
  /** The owner exists, so an earlier one with its name is not meant. */
  readonly ownerId?: string | undefined;
  /** The terms of a service's selector. */
  readonly select: readonly string[];
}

export interface LogDeletion {
  readonly projectId: string;
  readonly deleted: DeletedVmChoice;
  /** These VMs exist. One of them may be back from the trash, and not have a node yet. */
  readonly presentIds: readonly string[];
}

export interface LogCursor {
  readonly isBackward: boolean;
  /** It is false for the first page. */
  readonly hasBegun: boolean;
  /** Going forward, a part without an offset is read from this time on. */
  readonly startTimeMs: number;
  readonly offsets: readonly PartOffset[];
}

export interface PartOffset {
  /** `<ID of the VM>/<epoch>` */
  readonly part: string;
  /** The next page continues here. */
  readonly offset: number;
}

export interface PartReading extends PartOffset {
  /** The part ends here for now. */
  readonly endOffset: number;
  /** They are in the order of reading. */
  readonly batches: readonly LogBatch[];
}

/** A batch has the matching entries of one frame. */
export interface LogBatch {
  /** The frame's time, which is negated when reading backward. It never falls within a reading, even if a clock did. */
  readonly rank: number;
  /** If the page has no room for the batch, the next page continues here. */
  readonly offset: number;
  readonly entries: readonly LogEntry[];
}

export interface LogPage {
  readonly readings: readonly PartReading[];
  /** Frames from this rank on may be unread. Absent: everything was read. */
  readonly horizon?: number | undefined;
}

export interface NodeLogPage extends LogPage {
  /** These nodes have not handed over their parts. */
  readonly missingNodeIds: readonly string[];
  readonly omittedVmCount: number;
  /** The choice matches a deleted VM, even if the filter does not. */
  readonly hasDeletedVms: boolean;
}

/** Says where the nodes have the evidence of a failure. */
export interface EvidenceQuery {
  /** These two are as in `ReadLogsRequest`. */
  readonly logSource: string;
  readonly logVersion: number;
  readonly failedTraceId?: string | undefined;
}
