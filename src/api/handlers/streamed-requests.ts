/** Reads the requests of calls that stream data, such as commands and files. */
import { BlixardError } from "#base/errors.ts";
import { splitFirst } from "#base/streams.ts";
import { MAXIMUM_GUEST_DATA_BYTES } from "#model/vm/guest-command.ts";

interface StreamedRequest {
  readonly message: { readonly case: string | undefined; readonly value?: unknown };
}

type StartOf<R extends StreamedRequest> = Extract<R["message"], { readonly case: "start" }>["value"];

/** @throws BlixardError INVALID_ARGUMENT unless the stream begins with `start` */
export async function readStart<R extends StreamedRequest>(requests: AsyncIterable<R>) {
  const { first, rest } = await splitFirst(requests);
  if (first?.message.case !== "start") throw outOfOrder("the first message is not `start`");
  return { first, start: first.message.value as StartOf<R>, rest };
}

export function outOfOrder(message: string): BlixardError {
  return new BlixardError("INVALID_ARGUMENT", message, {
    field: "message",
    hint: "Send the messages in the order that proto/blixard/v1/guest.proto describes.",
  });
}

/** @throws BlixardError REQUEST_TOO_LARGE */
export function limitData(data: Uint8Array, field: string, maximumBytes = MAXIMUM_GUEST_DATA_BYTES): Uint8Array {
  if (data.length <= maximumBytes) return data;
  throw new BlixardError("REQUEST_TOO_LARGE", `${data.length} bytes in one message are too many`, {
    field,
    hint: `Send at most ${maximumBytes} bytes in one message of a stream.`,
  });
}
