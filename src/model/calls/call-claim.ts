/** Declares how the nodes at both ends of a call put their spans into one trace. Pure. */

/** A caller has kept the span of this call. The server's node adds its own part of the trace below that span. */
export interface CallClaim {
  readonly traceId: string;
  readonly spanId: string;
  readonly networkId: string;
  readonly clientAddress: string;
  /** 0: it is unknown. */
  readonly clientPort: number;
  /** The address of a VM or a service. */
  readonly serverAddress: string;
  readonly serverPort: number;
  readonly protocol: string;
  /** Unix time in ms, by the clock of the caller's node. */
  readonly startTimeMs: number;
  readonly durationMs: number;
  /** HTTP's method and status. Each is empty if it is unknown. */
  readonly method: string;
  readonly status: string;
}

/** One message has at most so many. */
export const MAXIMUM_CLAIMS = 1_000;
