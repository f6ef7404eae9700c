/** Reads the requests of calls about commands and files. */
import { BlixardError } from "#base/errors.ts";
import { MAXIMUM_GUEST_DATA_BYTES } from "#model/vm/guest-command.ts";

interface StreamedRequest {
  readonly message: { readonly case: string | undefined; readonly value?: unknown };
}

type StartOf<R extends StreamedRequest> = Extract<R["message"], { readonly case: "start" }>["value"];

/** @throws BlixardError INVALID_ARGUMENT unless the stream begins with `start` */
export async function readStart<R extends StreamedRequest>(
  requests: AsyncIterable<R>,
): Promise<{ readonly first: R; readonly start: StartOf<R>; readonly rest: AsyncIterableIterator<R> }> {
  const iterator = requests[Symbol.asyncIterator]();
  const first = await iterator.next();
  if (first.done === true || first.value.message.case !== "start") {
    throw outOfOrder("the first message is not `start`");
  }
  // The iterator has no `return`, so that one loop can stop, and another one go on.
  const rest: AsyncIterableIterator<R> = { next: () => iterator.next(), [Symbol.asyncIterator]: () => rest };
  return { first: first.value, start: first.value.message.value, rest };
}

export function outOfOrder(message: string): BlixardError {
  return new BlixardError("INVALID_ARGUMENT", message, {
    field: "message",
    hint: "Send the messages in the order that proto/blixard/v1/guest.proto describes.",
  });
}

/** @throws BlixardError REQUEST_TOO_LARGE */
export function limitData(data: Uint8Array, field: string): Uint8Array {
  if (data.length <= MAXIMUM_GUEST_DATA_BYTES) return data;
  throw new BlixardError("REQUEST_TOO_LARGE", `${data.length} bytes in one message are too many`, {
    field,
    hint: `Send at most ${MAXIMUM_GUEST_DATA_BYTES} bytes in one message of a stream.`,
  });
}
