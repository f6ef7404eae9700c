/** Repeats a request after a failure that may pass, such as a rate limit, a gateway's error or a broken connection. */
import { setTimeout as delay } from "node:timers/promises";
import { BlixardError } from "#base/errors.ts";
import { backoffMs } from "#base/waiting.ts";

interface FailureDetails {
  readonly hint: string;
  readonly cause?: unknown;
  /** The server has asked for this delay. */
  readonly retryAfterMs?: number | undefined;
  /** Nothing was reached that speaks HTTP, as with a wrong name, port or certificate. */
  readonly mayBeWrongAddress?: boolean;
}

export class RequestFailure extends BlixardError {
  readonly retryAfterMs: number;
  readonly mayBeWrongAddress: boolean;

  constructor(message: string, { retryAfterMs = 0, mayBeWrongAddress = false, ...details }: FailureDetails) {
    super("DOWNLOAD_FAILED", message, details);
    this.retryAfterMs = retryAfterMs;
    this.mayBeWrongAddress = mayBeWrongAddress;
  }
}

export interface RetryOptions {
  readonly signal: AbortSignal;
  /** Delay before the second attempt, doubled for each further one. Default 1 s. */
  readonly retryDelayMs?: number | undefined;
}

export interface RetryProgress {
  /** The server has answered before. Otherwise, a wrong address is reported at once. */
  readonly hasAnswered?: boolean;
  /** The attempts are counted again whenever this has grown. */
  readonly receivedBytes?: () => number;
}

const MAXIMUM_ATTEMPTS = 6;
const RETRY_DELAY_MS = 1000;
const MAXIMUM_WAIT_MS = 60_000;

/** @throws the last error of `work`; the signal's reason */
export async function withRetries<T>(
  { signal, retryDelayMs = RETRY_DELAY_MS }: RetryOptions,
  work: () => Promise<T>,
  { hasAnswered = false, receivedBytes = () => 0 }: RetryProgress = {},
): Promise<T> {
  // A server that always begins again, and breaks off at the same place, makes no progress.
  let mostBytes = receivedBytes();
  for (let failures = 0; ; failures++) {
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof RequestFailure) || error.retryAfterMs > MAXIMUM_WAIT_MS) throw error;
      if (receivedBytes() > mostBytes) [mostBytes, failures] = [receivedBytes(), 0];
      if (error.mayBeWrongAddress && !hasAnswered && mostBytes === 0) throw error;
      if (failures + 1 >= MAXIMUM_ATTEMPTS) throw error;
      const waitMs = backoffMs(failures, { initialMs: retryDelayMs, maximumMs: MAXIMUM_WAIT_MS });
      await delay(Math.max(waitMs, error.retryAfterMs), undefined, { signal }).catch(() => signal.throwIfAborted());
    }
  }
}
