/** Connects a call of `ConnectPort` to a port in a guest of this node. Neither direction reads ahead of its receiver. */
import { once } from "node:events";
import type { Duplex } from "node:stream";
import { finished } from "node:stream/promises";
import { create } from "@bufbuild/protobuf";
import type { Guests } from "#agent/machines.ts";
import {
  type ConnectPortRequest,
  type ConnectPortResponse,
  ConnectPortResponseSchema,
} from "#gen/api/blixard/v1/guest_pb.ts";
import { limitData, outOfOrder, readStart } from "../streamed-requests.ts";

export async function* connectPort(
  guests: Guests,
  requests: AsyncIterable<ConnectPortRequest>,
  signal: AbortSignal,
): AsyncGenerator<ConnectPortResponse> {
  const { start, rest } = await readStart(requests);
  const connection = await guests.connectPort(start.vm, start.port, signal);
  const closed = finished(connection);
  // The loop below gets the same error.
  closed.catch(() => undefined);
  try {
    forwardInput(rest, connection, signal).catch((error: Error) => connection.destroy(error));
    for await (const value of connection.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>)
      yield create(ConnectPortResponseSchema, { event: { case: "data", value } });
    yield create(ConnectPortResponseSchema, { event: { case: "end", value: true } });
    await closed;
  } catch (error) {
    signal.throwIfAborted();
    throw error;
  } finally {
    connection.destroy();
  }
}

async function forwardInput(
  requests: AsyncIterable<ConnectPortRequest>,
  connection: Duplex,
  signal: AbortSignal,
): Promise<void> {
  for await (const { message } of requests) {
    if (message.case !== "data") throw outOfOrder("a message is empty, or starts a second connection");
    if (!connection.write(limitData(message.value, "data"))) await once(connection, "drain", { signal });
  }
  connection.end();
}
