/**
 * Reads the serial log of a VM: first the stored part from files, then new output from the guardian. Offsets connect
 * both without gaps or repetitions, even after restarts of the guest or the guardian.
 */
import type { GuardianClient } from "#guardian/guardian-client.ts";
import { endOffsetOf, listSegments, readSerialLog } from "#guardian/serial-log.ts";
import type { Clock } from "#base/clock.ts";
import { pause } from "#base/waiting.ts";
import type { LogChunk, ReadLogOptions } from "../../runtime.ts";

export interface ReadVmLogOptions extends ReadLogOptions {
  readonly vmId: string;
  readonly logDir: string;
  readonly client: () => Promise<GuardianClient>;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

const RETRY_MS = 200;

export async function* readVmLog(options: ReadVmLogOptions): AsyncGenerator<LogChunk> {
  const { logDir, signal } = options;
  let position = await startOfTail(options);
  const source = options.follow ? followLog(options, () => position) : readSerialLog(logDir, position, Infinity);
  for await (const { offset, data } of source) {
    if (signal.aborted) return;
    // A new guardian continues after the stored part.
    yield { data, skippedBytes: Math.max(0, offset - position) };
    position = offset + data.length;
  }
}

async function startOfTail({ tailBytes, tailLines, logDir }: ReadVmLogOptions): Promise<number> {
  const endOffset = endOffsetOf(await listSegments(logDir));
  if (tailLines === undefined) return tailBytes === 0 ? 0 : Math.max(0, endOffset - tailBytes);
  if (tailLines === 0) return endOffset;
  // Only the last line starts are kept, in a ring: a guest can write millions of empty lines.
  const starts: number[] = [];
  let count = 0;
  for await (const { offset, data } of readSerialLog(logDir, 0, endOffset)) {
    if (count === 0) starts[count++] = offset;
    for (let at = data.indexOf("\n"); at !== -1; at = data.indexOf("\n", at + 1)) {
      // A line break at the very end begins no line.
      if (offset + at + 1 < endOffset) starts[count++ % tailLines] = offset + at + 1;
    }
  }
  return (count < tailLines ? starts[0] : starts[count % tailLines]) ?? 0;
}

interface Piece {
  readonly offset: number;
  readonly data: Buffer;
}

async function* followLog(options: ReadVmLogOptions, position: () => number): AsyncGenerator<Piece> {
  const { vmId, logDir, clock, signal } = options;
  while (!signal.aborted) {
    try {
      const client = await options.client();
      const stream = await client.openSerial({ vmId, logDir });
      const close = (): void => void stream.socket.destroy();
      signal.addEventListener("abort", close, { once: true });
      try {
        if (signal.aborted) return;
        yield* readSerialLog(logDir, position(), stream.offset);
        yield* stream.frames;
      } finally {
        signal.removeEventListener("abort", close);
        close();
      }
    } catch {
      // The guardian has ended. The next one continues the same log.
    }
    await pause(clock, RETRY_MS, signal);
  }
}
