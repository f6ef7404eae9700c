/** State of the exports, for the doctor and for metrics. */
import type { OtlpSignal } from "./destination.ts";
import type { NetworkProblem } from "./network-problem.ts";

export const destinationStates = ["starting", "ok", "failing", "unsupported"] as const;
/** `unsupported`: the destination does not accept this signal; the exporter tries again every ten minutes. */
export type DestinationState = (typeof destinationStates)[number];

/** State of one destination for one signal. Items are spans, metric points or log records. */
export interface DestinationStatus {
  /** Unique among the destinations of the signal. Contains no secrets. */
  readonly destination: string;
  readonly signal: OtlpSignal;
  /** Index among the signal's destinations, from 0. Last part of `otel.component.name`. */
  readonly index: number;
  readonly state: DestinationState;
  /** The last failure, even if exports work again. */
  readonly lastError?: ExportFailure;
  /** Absent for metrics, which have no queue. */
  readonly queue: { readonly items: number; readonly capacity: number };
  /** Absent if nothing is stored on disk. */
  readonly spool?: SpoolUsage | undefined;
  /** Totals since the process started. */
  readonly exportedItems: number;
  /** Lost for good: refused, too large, timed out, or lost on disk. */
  readonly failedItems: number;
  /** Dropped because the queue was full. */
  readonly droppedItems: number;
}

export interface ExportFailure {
  /** The value of `error.type`: a gRPC code's name, an HTTP status, or an error code of the system. */
  readonly errorType: string;
  /** The explanation that people read. */
  readonly reason: string;
  readonly cause?: NetworkProblem;
}

export interface SpoolUsage {
  readonly bytes: number;
  readonly limitBytes: number;
  readonly items: number;
  /** Unix time in ms of the oldest record; absent when there is none. */
  readonly oldestMs?: number;
}
