/**
 * Retries calls within their deadline: reads after any temporary error, writes only if the first attempt had no effect.
 */
import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { backoffMs, pause } from "#base/waiting.ts";
import { STORE_RETRY_MS } from "#model/cluster/lease-timing.ts";
import type { CallOptions } from "../../kv/key-value-store.ts";
import { type CallFailure, classifyFailure, readError, writeError } from "./call-failure.ts";
import type { EtcdConnection } from "./connection.ts";

export interface RetryEnvironment {
  readonly connection: EtcdConnection;
  readonly clock: Clock;
  /** Returns a number between 0 (inclusive) and 1. */
  readonly random: () => number;
  /** Timeout of a call, including retries. Default 5 s. */
  readonly timeoutMs?: number;
}

export interface RetriedCall extends CallOptions {
  readonly kind: "read" | "write";
  /** Description for messages: "read vms". */
  readonly what: string;
}

const DEFAULT_TIMEOUT_MS = 5000;
const BACKOFF = { initialMs: 25, maximumMs: STORE_RETRY_MS };
/**
 * A retried write gets at least this long, even beyond the deadline of the call. With only a millisecond left, it would
 * be sent, but its outcome would be unknown.
 */
const MINIMUM_WRITE_ATTEMPT_MS = 1000;
/** A read that blocks on one member is tried on another before its deadline. */
const READ_ATTEMPT_MS = 2000;

/** Returns the monotonic time at which a call ends that begins now. */
export function deadlineOf(environment: RetryEnvironment, { timeoutMs }: CallOptions): number {
  return environment.clock.monotonicMs() + (timeoutMs ?? environment.timeoutMs ?? DEFAULT_TIMEOUT_MS);
}

export function callWithRetry<I extends DescMessage, O extends DescMessage>(
  environment: RetryEnvironment,
  call: RetriedCall,
  method: DescMethodUnary<I, O>,
  request: MessageInitShape<I>,
): Promise<MessageShape<O>> {
  const attempt = (timeoutMs: number) => environment.connection.unary(method, request, { ...call, timeoutMs });
  return withRetry(environment, call, attempt);
}

/** @throws BlixardError as declared by the port */
export async function withRetry<T>(
  environment: RetryEnvironment,
  call: RetriedCall,
  attempt: (timeoutMs: number) => Promise<T>,
): Promise<T> {
  const { connection, clock, random } = environment;
  const deadlineMs = deadlineOf(environment, call);
  for (let tries = 0; ; tries++) {
    const leftMs = Math.max(1, deadlineMs - clock.monotonicMs());
    const { endpoint } = connection;
    try {
      if (call.kind === "read") return await attempt(Math.min(leftMs, READ_ATTEMPT_MS));
      return await attempt(tries === 0 ? leftMs : Math.max(leftMs, MINIMUM_WRITE_ATTEMPT_MS));
    } catch (error) {
      if (error instanceof BlixardError) throw error;
      const failure = classifyFailure(error);
      const wanted = failure.transient && (call.kind === "read" || failure.withoutEffect);
      const waitMs = backoffMs(tries, BACKOFF, random);
      const late = clock.monotonicMs() + waitMs >= deadlineMs;
      if (!wanted || late || call.signal?.aborted === true) throw toError(call, failure);
      connection.reportTrouble(endpoint);
      await pause(clock, waitMs, call.signal);
    }
  }
}

function toError(call: RetriedCall, failure: CallFailure): BlixardError {
  if (call.kind === "write") return writeError(call.what, failure);
  if (call.signal?.aborted === true) {
    return new BlixardError("CANCELLED", `${call.what} was cancelled`, { cause: failure.cause });
  }
  return readError(call.what, failure);
}
