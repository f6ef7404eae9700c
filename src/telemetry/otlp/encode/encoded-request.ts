/** An encoded export request. */
export interface EncodedRequest {
  readonly bytes: Uint8Array;
  /** Number of spans, data points or log records. */
  readonly items: number;
  /** ID of the VM that sent it. Absent: the node itself. */
  readonly owner?: string | undefined;
}

/**
 * By default, receivers refuse gRPC messages above 4 MiB. The rest is reserved for the lengths of the outer messages,
 * which are written last.
 */
export const MAXIMUM_REQUEST_BYTES = 4 * 1024 * 1024 - 4_096;

export interface RequestLimits {
  /** A request is complete before it exceeds this size, unless it has only one item. */
  readonly targetBytes: number;
  /** A single item above this size is dropped. */
  readonly maximumBytes: number;
}
