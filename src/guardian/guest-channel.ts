/**
 * One connection to a guest (its monitor or its agent), held here so that it outlives daemons. While no daemon is
 * attached, nothing is read: the pipe fills and the writer waits. A new attachment replaces the old one. The last bytes
 * are kept for the exit report.
 */
import type { Socket } from "node:net";
import type { Duplex, Writable } from "node:stream";

export interface GuestChannel {
  attach(socket: Socket): void;
  /** Writes a line to the guest, also while a daemon is attached. */
  write(line: string): void;
  /** The process has ended: reads the remaining bytes, then closes. */
  finish(): void;
  /** The last bytes that were read, at most 4 KiB. */
  tail(): string;
}

const TAIL_BYTES = 4096;
// More than a pipe can hold after a guest has died.
const FINAL_BYTES = 1024 * 1024;

export function createGuestChannel(stream: Duplex): GuestChannel {
  let tail = Buffer.alloc(0);
  let attached: Socket | undefined;
  let isFinishing = false;
  let finalBytes = 0;

  stream.pause();
  stream.on("error", () => {});
  stream.on("end", () => attached?.end());
  stream.on("data", (chunk: Buffer) => {
    tail = Buffer.concat([tail, chunk]).subarray(-TAIL_BYTES);
    if (isFinishing) {
      finalBytes += chunk.length;
      if (finalBytes > FINAL_BYTES) stream.destroy();
    }
    const mayContinue = attached === undefined ? isFinishing : attached.write(chunk) || isFinishing;
    if (!mayContinue) stream.pause();
  });

  function detach(socket: Socket): void {
    if (attached !== socket) return;
    attached = undefined;
    if (!isFinishing) stream.pause();
  }

  return {
    attach(socket) {
      attached?.destroy();
      attached = socket;
      socket.on("close", () => detach(socket));
      socket.on("drain", () => {
        if (attached === socket) stream.resume();
      });
      forwardInput(socket, stream);
      if (stream.destroyed || stream.readableEnded) socket.end();
      else stream.resume();
    },
    write: (line) => void (stream.writable && stream.write(`${line}\n`)),
    finish() {
      isFinishing = true;
      stream.resume();
    },
    tail: () => tail.toString("utf8"),
  };
}

/** Unlike `pipe`, it goes on reading after the guest has ended, so that the end of the socket is noticed. */
export function forwardInput(socket: Socket, input: Writable): void {
  socket.on("data", (chunk: Buffer) => {
    if (!input.writable || input.write(chunk)) return;
    socket.pause();
    input.once("drain", () => socket.resume());
  });
}
