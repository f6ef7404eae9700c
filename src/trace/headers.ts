import type { TraceContext } from "#base/trace-context.ts";

/** Access to request headers for propagation formats. */
export interface HeaderReader {
  /** Finds a header by name in lower case. Repeated headers are joined by commas. */
  get(name: string): string | undefined;
  /** Lower-case names of all headers. */
  names(): Iterable<string>;
}

/** Headers of an outgoing call, with names in lower case. */
export type Headers = Record<string, string>;

/** A format for trace contexts in headers. */
export interface TraceFormat {
  /** Undefined if it is missing or malformed. */
  extract(headers: HeaderReader): TraceContext | undefined;
  inject(context: TraceContext, headers: Headers): void;
}

/**
 * Normalizes an ID that may be in upper case, without leading zeros, or have 64 instead of 128 bits. Undefined if it is
 * not valid.
 */
export function paddedId(text: string | undefined, length: 16 | 32): string | undefined {
  if (text === undefined || text.length > length || !/^[0-9a-fA-F]+$/.test(text)) return undefined;
  const id = text.toLowerCase().padStart(length, "0");
  return /^0+$/.test(id) ? undefined : id;
}
