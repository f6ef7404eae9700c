/** Reads a request's body, with a timeout for pauses. */
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { HttpRequest } from "../transport/http-front.ts";
import { toConnectError } from "./errors.ts";

export interface ReadBodyOptions {
  /** This aborts the call. Its reason is sent to the caller. */
  readonly abort: AbortController;
  /** Maximum pause, after which the call is aborted. Undefined: no limit. */
  readonly idleTimeoutMs: number | undefined;
  readonly onBytes: (bytes: Uint8Array) => void;
  readonly onEnd: () => void;
}

/**
 * Throws errors that Connect can send. Does not destroy the request when the reader stops, because the response still
 * has to be sent.
 */
export async function* readBody(
  request: HttpRequest,
  { abort, idleTimeoutMs, onBytes, onEnd }: ReadBodyOptions,
): AsyncGenerator<Uint8Array> {
  const iterator = request.iterator({ destroyOnReturn: false });
  let isWaiting = false;
  const onIdle = (): void => {
    if (isWaiting) abort.abort(idleFor(idleTimeoutMs));
  };
  const timer = idleTimeoutMs === undefined ? undefined : setTimeout(onIdle, idleTimeoutMs).unref();
  try {
    for (;;) {
      isWaiting = true;
      timer?.refresh();
      const next = await unlessAborted(iterator.next(), abort.signal);
      isWaiting = false;
      if (next.done === true) break;
      const bytes = next.value as Uint8Array;
      onBytes(bytes);
      yield bytes;
    }
    onEnd();
  } catch (error) {
    if (abort.signal.aborted || error instanceof BlixardError) throw toConnectError(error);
    throw toConnectError(new BlixardError("CANCELLED", "the caller disconnected", { cause: error }));
  } finally {
    clearTimeout(timer);
  }
}

function idleFor(timeoutMs: number | undefined): BlixardError {
  return new BlixardError("DEADLINE_EXCEEDED", `the request sent no data for ${timeoutMs} ms`, {
    hint: "Send the request without pauses.",
  });
}
