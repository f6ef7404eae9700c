/**
 * Reads a guest's serial console in blocks and at a limited rate. QEMU writes single bytes, so reading immediately
 * would let one busy guest use all of the guardian's time. Instead, bytes collect in the pipe between two reads. When
 * the pipe is full, the guest waits.
 */
import { Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";

export interface ConsoleOutput {
  /** Ends with the guest. Supports one consumer. */
  readonly blocks: AsyncIterable<Buffer>;
  /** Stops reading. */
  close(): void;
}

/** Size of a pipe, so that one read empties it. */
const BLOCK_BYTES = 64 * 1024;
/** The reads of all guests share it. Each block is copied from it. */
const buffer = Buffer.allocUnsafeSlow(BLOCK_BYTES);
// At most 50 reads per second for a serial port. After a pause, the first byte is read at once, so that consoles respond
// quickly.
const READ_INTERVAL_MS = 20;
/** Only the port for the output of a container image fills half of the pipe. It may send up to 32 MiB per second. */
const BULK_READ_INTERVAL_MS = 2;

/** @param descriptor the reading end of a pipe; closed at the end */
export function openConsoleOutput(descriptor: number): ConsoleOutput {
  let next = Promise.withResolvers<Buffer | undefined>();
  let isClosed = false;
  const socket = new Socket({
    fd: descriptor,
    readable: true,
    writable: false,
    onread: {
      buffer,
      callback(length, bytes) {
        next.resolve(Buffer.from(bytes.subarray(0, length)));
        return false;
      },
    },
  });
  socket.on("error", () => {});
  socket.once("close", () => {
    isClosed = true;
    next.resolve(undefined);
  });

  async function* read(): AsyncGenerator<Buffer> {
    while (!isClosed) {
      socket.resume();
      const block = await next.promise;
      if (block === undefined) return;
      next = Promise.withResolvers();
      yield block;
      await delay(block.length >= BLOCK_BYTES / 2 ? BULK_READ_INTERVAL_MS : READ_INTERVAL_MS);
    }
  }

  return { blocks: read(), close: () => void socket.destroy() };
}
