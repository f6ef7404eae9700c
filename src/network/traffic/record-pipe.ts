/**
 * The named pipe through which all processes of the proxy send their records. The kernel keeps its content while a
 * process has it open, so a daemon that restarts reads each record exactly once. The proxy never waits for a full pipe:
 * it drops the record, and counts that.
 *
 * HAProxy also drops and counts a record if another of its threads keeps the descriptor during 200 attempts, as when the
 * kernel suspends that thread. No setting gives each thread a descriptor of its own. A ring or a datagram socket has no
 * such lock, but would lose more: the first when the proxy crashes, the second while the daemon is down.
 */
import { addAbortListener } from "node:events";
import { closeSync, constants, existsSync, openSync, readSync } from "node:fs";
import { Socket } from "node:net";
import type { Clock } from "#base/clock.ts";
import { unlessThrown } from "#base/errors.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { makeNamedPipe } from "#process/make-pipe.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";

export interface PipeReader {
  readonly clock: Clock;
  /** Gets whole lines, each with its line feed. */
  readonly onLines: (text: string) => void;
}

/** With both directions, no end notices that the other one is gone. */
const PIPE_FLAGS = constants.O_RDWR | constants.O_NONBLOCK;
/** The kernel writes this much to a pipe in one piece, so the lines of several processes never mix. */
export const MAXIMUM_LINE_BYTES = 4096;
/** Reading this much takes about a millisecond. */
const READ_BYTES = 256 * 1024;
/** To wake up for each request would cost more than the request. So the reader waits until about this much has come. */
const BATCH_BYTES = 128 * 1024;
const LONGEST_PAUSE_MS = 100;

const F_SETPIPE_SZ = 1031;
/** Node.js has no fcntl. The kernel allows `fs.pipe-max-size`, and takes memory only for what the pipe holds. */
const GROW_SCRIPT = `open(my $pipe, "+<&=", 3) or die "open: $!\\n";
for (my $bytes = 16 << 20; $bytes > 64 << 10; $bytes >>= 1) { last if fcntl($pipe, ${F_SETPIPE_SZ}, $bytes) }`;

/** Reads until the signal is aborted. What it has not passed on stays in the pipe. @throws BlixardError TOOL_* */
export async function readPipe(
  path: string,
  tools: FindToolOptions,
  reader: PipeReader,
  signal: AbortSignal,
): Promise<void> {
  const { clock, onLines } = reader;
  const fd = await openLargePipe(path, tools);
  const buffer = Buffer.allocUnsafeSlow(READ_BYTES);
  let arrival = Promise.withResolvers<number>();
  let rest = "";

  function take(bytes: number): void {
    const text = rest + buffer.toString("latin1", 0, bytes);
    const end = text.lastIndexOf("\n") + 1;
    rest = text.slice(end, end + MAXIMUM_LINE_BYTES);
    onLines(text.slice(0, end));
  }

  function pauseAfter(bytes: number): false {
    arrival.resolve(bytes);
    return false;
  }

  const socket = new Socket({ fd, writable: false, onread: { buffer, callback: pauseAfter } });
  socket.on("error", (error) => arrival.reject(error));
  using _ = addAbortListener(signal, () => arrival.resolve(0));
  try {
    for (let lastMs = -Infinity; !signal.aborted; arrival = Promise.withResolvers()) {
      socket.resume();
      const bytes = await arrival.promise;
      take(bytes);
      if (signal.aborted) break;
      const nowMs = clock.monotonicMs();
      await clock.delay(
        bytes === READ_BYTES ? 1 : Math.min(LONGEST_PAUSE_MS, ((nowMs - lastMs) * BATCH_BYTES) / bytes),
      );
      lastMs = nowMs;
    }
    // The next daemon must not begin in the middle of a line.
    for (let left = MAXIMUM_LINE_BYTES; left > 0 && rest.length > 0; left--) {
      take(unlessThrown(() => readSync(fd, buffer, { length: 1 })) ?? 0);
    }
  } finally {
    socket.destroy();
  }
}

/** Creates the pipe if it is missing. The caller must close the descriptor. @throws BlixardError TOOL_* */
export async function openLargePipe(path: string, tools: FindToolOptions): Promise<number> {
  await makeNamedPipe(path).catch((error: unknown) => {
    if (!existsSync(path)) throw error;
  });
  const fd = openSync(path, PIPE_FLAGS);
  try {
    await runCommandOrThrow({
      command: findTool("perl", tools),
      args: ["-e", GROW_SCRIPT],
      extra: [fd],
      timeoutMs: 30_000,
    });
    return fd;
  } catch (error) {
    closeSync(fd);
    throw error;
  }
}

/** A slice that is kept, as a key or in an exemplar, would keep all the lines in memory that it was read with. */
export function copyOf(slice: string): string {
  return Buffer.from(slice, "latin1").toString("latin1");
}
