/**
 * Result of one request, and what the specification requires in each case. Pure. Source: OTLP 1.x, "Failures", which
 * lists all retryable codes.
 */
import { status } from "@grpc/grpc-js";
import { backoffMs, type Backoff } from "#base/waiting.ts";
import type { ExportFailure } from "./destination-status.ts";
import {
  describeProblem,
  problemOfConnection,
  problemOfGrpc,
  problemOfGrpcConnection,
  problemOfHttpStatus,
  type ConnectionError,
  type OddResponse,
} from "./network-problem.ts";

interface Failure extends ExportFailure {
  /** The target of a redirect. */
  readonly location?: string;
  /** A gRPC call got an HTTP response that is not gRPC. */
  readonly isPlainHttp?: boolean;
}

export type SendOutcome =
  | { readonly kind: "accepted"; readonly note?: string }
  /** Accepted except for some items. Never sent again. */
  | { readonly kind: "partial"; readonly rejectedItems: number; readonly reason: string }
  | ({ readonly kind: "retry"; readonly afterMs?: number } & Failure)
  /** The destination does not accept this signal. */
  | ({ readonly kind: "unsupported" } & Failure)
  /** Sending the same request again would fail again. */
  | ({ readonly kind: "refused" } & Failure);

export interface Transport {
  /** Makes one attempt within the destination's timeout. */
  send(bytes: Uint8Array, abort: AbortSignal): Promise<SendOutcome>;
  close(): void;
}

const RETRYABLE_GRPC = new Set<number>([
  status.CANCELLED,
  status.DEADLINE_EXCEEDED,
  status.ABORTED,
  status.OUT_OF_RANGE,
  status.UNAVAILABLE,
  status.DATA_LOSS,
]);

const RETRYABLE_HTTP = new Set([408, 429, 502, 503, 504]);

/** Upper limit for a delay that a server asks for. */
const MAXIMUM_AFTER_MS = 10 * 60_000;

export function grpcOutcome(
  code: number,
  details: string,
  retryDelayMs: number | undefined,
  odd: OddResponse = {},
): SendOutcome {
  const cause = problemOfGrpc(code, details, odd);
  const errorType = cause === "response_too_large" ? cause : (status[code] ?? "UNKNOWN");
  const reason = describeProblem(cause, details === "" ? errorType : details);
  const failure = { errorType, reason, cause, ...(odd.httpStatus !== undefined && { isPlainHttp: true }) };
  if (code === status.UNIMPLEMENTED) return { kind: "unsupported", ...failure };
  const exhausted = code === status.RESOURCE_EXHAUSTED && retryDelayMs !== undefined;
  if (!exhausted && !RETRYABLE_GRPC.has(code)) return { kind: "refused", ...failure };
  return { kind: "retry", ...failure, ...requestedDelay(retryDelayMs) };
}

/** With gRPC, the connection failed before a response; the code is the one that gRPC uses for this. */
export function grpcConnectionOutcome(error: ConnectionError): SendOutcome {
  const cause = problemOfGrpcConnection(error);
  return { kind: "retry", errorType: "UNAVAILABLE", reason: describeProblem(cause, error.message), cause };
}

/** Returns the outcome for responses other than 2xx. */
export function httpOutcome(statusCode: number, explanation: string, retryAfterMs: number | undefined): SendOutcome {
  const cause = problemOfHttpStatus(statusCode, explanation);
  const errorType = String(statusCode);
  const reason = describeProblem(
    cause,
    explanation === "" ? `HTTP ${statusCode}` : `HTTP ${statusCode}: ${explanation}`,
  );
  if (statusCode === 404) return { kind: "unsupported", errorType, reason, cause };
  if (RETRYABLE_HTTP.has(statusCode))
    return { kind: "retry", errorType, reason, cause, ...requestedDelay(retryAfterMs) };
  return { kind: "refused", errorType, reason, cause };
}

/** The connection failed, or the response was not HTTP. */
export function connectionOutcome(error: ConnectionError): SendOutcome {
  const cause = problemOfConnection(error);
  const reason = describeProblem(cause, error.message || error.code);
  // A response above the limit is not requested again.
  const kind = cause === "response_too_large" ? "refused" : "retry";
  return { kind, errorType: error.code, reason, cause };
}

/** The response is successful but not from an OTLP receiver. */
export function refusedAnswer(cause: "response_not_otlp" | "response_too_large", detail: string): SendOutcome {
  const errorType = cause === "response_too_large" ? cause : "invalid_response";
  return { kind: "refused", errorType, reason: describeProblem(cause, detail), cause };
}

/** All texts from a receiver pass through `redact`, because they may repeat secrets of the request. */
export function redactOutcome(outcome: SendOutcome, redact: (text: string) => string): SendOutcome {
  if ("location" in outcome) return { ...outcome, reason: redact(outcome.reason), location: redact(outcome.location) };
  if (outcome.kind !== "accepted") return { ...outcome, reason: redact(outcome.reason) };
  return outcome.note === undefined ? outcome : { ...outcome, note: redact(outcome.note) };
}

function requestedDelay(afterMs: number | undefined): { readonly afterMs?: number } {
  return afterMs === undefined ? {} : { afterMs: Math.min(afterMs, MAXIMUM_AFTER_MS) };
}

/** `Retry-After`: seconds or a date (RFC 9110). */
export function parseRetryAfter(header: string | undefined, nowMs: number): number | undefined {
  if (header === undefined) return undefined;
  const text = header.trim();
  if (/^\d{1,9}$/.test(text)) return Number(text) * 1_000;
  // `Date.parse` interprets a number as a year.
  const dateMs = /^[A-Z][a-z]+,? /.test(text) ? Date.parse(text) : Number.NaN;
  return Number.isNaN(dateMs) ? undefined : Math.max(0, dateMs - nowMs);
}

/** Delay after the first, second, … consecutive failure. Never less than the server asked for. */
export function retryDelayMs(failures: number, backoff: Backoff, random: () => number, afterMs = 0): number {
  const ownMs = backoffMs(failures - 1, backoff, random);
  return afterMs > 0 ? afterMs + 0.1 * ownMs : ownMs;
}
