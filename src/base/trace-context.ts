/** The place of a piece of work in a trace. `src/trace/` reads and writes it as headers. */
export interface TraceContext {
  /** 32 lower-case hex digits, not all zero. */
  readonly traceId: string;
  /** 16 lower-case hex digits, not all zero. */
  readonly spanId: string;
  /** True if the root decided to export this trace. It does not affect recording. */
  readonly sampled: boolean;
  /** A valid tracestate header with at most 32 members and 512 characters. */
  readonly traceState?: string;
  /** W3C `baggage` header with entries from the allow-list, at most 64 entries and 8,192 bytes. Absent: none. */
  readonly baggage?: string;
}
