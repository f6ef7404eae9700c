/** Reads a request's body, with a timeout for pauses. */
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { HttpRequest } from "../transport/http-front.ts";
import { toConnectError } from "./errors.ts";
import type { MessageSizer } from "./message-sizes.ts";

/**
 * Throws errors that Connect can send. Does not destroy the request when the reader stops, because the response still
 * has to be sent.
 * @param idleTimeoutMs after a longer pause, the call is aborted. Undefined: no limit
 */
export async function* readBody(
  request: HttpRequest,
  abort: AbortController,
  idleTimeoutMs: number | undefined,
  sizer: MessageSizer,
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
      sizer.add(bytes);
      yield bytes;
    }
    sizer.end();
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
