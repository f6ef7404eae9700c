/**
 * The file of a detached volume travels as every disk does: the host that has it compares, and sends what differs. Here,
 * the other host opens the connection, because it chooses among the hosts that have the file.
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { atMost, unlessAborted } from "#base/waiting.ts";
import type { VolumeFile } from "../rules/vm-volumes.ts";
import type { IncomingFile, VolumeFiles } from "./volumes.ts";
import { SNAPSHOT_TIMEOUT_MS } from "./catch-up.ts";
import { openCopySession, serveCopySession } from "./copy-session.ts";

export interface FileTransfer<File = VolumeFile> {
  readonly files: VolumeFiles;
  readonly file: File;
  /** It is closed afterwards. */
  readonly stream: Duplex;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

const MAXIMUM_SILENCE_MS = 60_000;

/** @throws BlixardError DISK_MISSING, NODE_UNREACHABLE */
export async function sendFile({ files, file, stream, clock, signal }: FileTransfer): Promise<void> {
  const session = openCopySession({ connect: async () => stream }, clock, signal);
  try {
    await files.send(file, session);
    await session.ask({ kind: "stage", disk: file.diskSetId }, { timeoutMs: SNAPSHOT_TIMEOUT_MS });
  } finally {
    stream.destroy();
  }
}

/** @throws BlixardError DISK_FULL, NODE_UNREACHABLE; the signal's reason */
export async function receiveFile({ files, file, stream, clock, signal }: FileTransfer<IncomingFile>): Promise<void> {
  let last: Promise<unknown> | undefined;
  const ended = serveCopySession(stream, async (_epoch, request, data) => {
    const isExpected = !stream.destroyed && "disk" in request && request.disk === file.diskSetId;
    if (!isExpected) throw new BlixardError("INVALID_ARGUMENT", "the request is for another file");
    return (last = files.receive(file, request, data));
  }).catch((cause: unknown) => ({ cause }));
  let end;
  try {
    let heard;
    do {
      heard = last;
      await heard;
      end = await unlessAborted(atMost(clock, MAXIMUM_SILENCE_MS, ended), signal);
    } while (end === undefined && heard !== last);
  } finally {
    stream.destroy();
    // Nothing may write to the file when the next attempt begins.
    await last;
  }
  if (!(await files.has(file)))
    throw new BlixardError("NODE_UNREACHABLE", "the other node did not send the whole file", { ...end });
}
