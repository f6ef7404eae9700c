/**
 * A log file that is rotated once at its limit. It never blocks its process and never throws, because the drive below it
 * may hang or be full while the process has more important things to do. It drops lines then.
 */
import { constants } from "node:fs";
import { appendFile, rename, stat } from "node:fs/promises";
import { unlessMissing } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";

export interface LogFile {
  append(chunk: Buffer): void;
  /** Resolves when all chunks were written or dropped. It does not resolve while the drive hangs. */
  flushed(): Promise<void>;
}

/** Another user may own the folder, and must not be able to redirect the writes. */
const APPEND =
  constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | constants.O_NOFOLLOW | constants.O_NONBLOCK;
const MAXIMUM_WAITING_BYTES = 1024 * 1024;

/** @param maximumBytes of the file, and of its predecessor `path.1` */
export function openLogFile(path: string, maximumBytes: number): LogFile {
  let waitingBytes = 0;
  let last: Promise<unknown> = Promise.resolve();

  async function write(chunk: Buffer): Promise<void> {
    const sizeBytes = (await unlessMissing(stat(path)))?.size ?? 0;
    if (sizeBytes > 0 && sizeBytes + chunk.length > maximumBytes) await rename(path, `${path}.1`);
    await appendFile(path, chunk, { mode: 0o600, flag: APPEND });
  }

  return {
    append(chunk) {
      if (waitingBytes + chunk.length > MAXIMUM_WAITING_BYTES) return;
      waitingBytes += chunk.length;
      last = last.then(() => succeeds(write(chunk))).then(() => (waitingBytes -= chunk.length));
    },
    flushed: async () => void (await last),
  };
}
