/**
 * Serial logs on disk. The guardian writes a VM's own files, in the VM's directory. The others are in `<logsDir>/<id>`,
 * because they outlive that directory.
 */
import { addAbortListener } from "node:events";
import { appendFile, mkdir, open, readdir, rename, rm, rmdir, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import { readSerialLog } from "#guardian/serial-log.ts";
import type { Clock } from "#base/clock.ts";
import { unlessMissing } from "#base/system-error.ts";
import { pause, succeeds } from "#base/waiting.ts";
import { syncDirectory } from "#process/durable-file.ts";
import type { LogFiles } from "../../log-files.ts";
import { withStorageErrors } from "#disks/qemu/vm-disks.ts";
import { isVmId, vmDirectoryOf } from "../host/vm-directory.ts";

export interface DiskLogFilesOptions {
  readonly vmsDir: string;
  readonly logsDir: string;
  readonly client: () => Promise<GuardianClient>;
  readonly clock: Clock;
}

const RETRY_MS = 200;

export function createDiskLogFiles({ vmsDir, logsDir, client, clock }: DiskLogFilesOptions): LogFiles {
  const isOwn = (name: string): boolean => name.startsWith("serial-");
  const ownDirOf = (vmId: string): string => vmDirectoryOf(vmsDir, vmId).root;
  const otherDirOf = (vmId: string): string => vmDirectoryOf(logsDir, vmId).root;
  const pathOf = (vmId: string, name: string): string => join((isOwn(name) ? ownDirOf : otherDirOf)(vmId), name);

  const create = (path: string, write: () => Promise<void>): Promise<void> =>
    withStorageErrors(async () => {
      const isNew = (await mkdir(dirname(path), { recursive: true, mode: 0o700 })) !== undefined;
      await write();
      await syncDirectory(dirname(path));
      if (isNew) await syncDirectory(logsDir);
    });

  return {
    vmIds: async () => (await namesIn(logsDir)).filter(isVmId),
    async list(vmId) {
      const names = [...(await namesIn(ownDirOf(vmId))).filter(isOwn), ...(await namesIn(otherDirOf(vmId)))];
      const found = await Promise.all(names.map((name) => unlessMissing(stat(pathOf(vmId, name)))));
      return names.flatMap((name, index) => (found[index] === undefined ? [] : { name, sizeBytes: found[index].size }));
    },
    async read(vmId, name, position, length) {
      await using file = await unlessMissing(open(pathOf(vmId, name), "r"));
      const buffer = Buffer.alloc(length);
      return buffer.subarray(0, (await file?.read(buffer, 0, length, position))?.bytesRead ?? 0);
    },
    append: (vmId, name, data) =>
      create(pathOf(vmId, name), () => appendFile(pathOf(vmId, name), data, { mode: 0o600, flush: true })),
    rename: (vmId, name, newName) =>
      create(pathOf(vmId, newName), () => rename(pathOf(vmId, name), pathOf(vmId, newName))),
    async remove(vmId, name) {
      await rm(pathOf(vmId, name), { force: true });
      await succeeds(rmdir(otherDirOf(vmId)));
    },
    writeRecords: async (vmId, records) => (await client()).writeRecords({ vmId, logDir: ownDirOf(vmId), records }),
    // Offsets connect the files and the guardian's stream without gaps or repetitions.
    async *follow(vmId, from, signal) {
      for (let position = from; !signal.aborted; await pause(clock, RETRY_MS, signal)) {
        try {
          for await (const piece of followOnce(await client(), vmId, ownDirOf(vmId), position, signal)) {
            position = piece.offset + piece.data.length;
            yield piece;
          }
        } catch {
          // The guardian has ended. The next one continues the same log.
        }
      }
    },
  };
}

async function* followOnce(client: GuardianClient, vmId: string, logDir: string, from: number, signal: AbortSignal) {
  const stream = await client.openSerial({ vmId, logDir });
  using _listener = addAbortListener(signal, () => stream.socket.destroy());
  try {
    if (signal.aborted) return;
    yield* readSerialLog(logDir, from, stream.offset);
    yield* stream.frames;
  } finally {
    stream.socket.destroy();
  }
}

async function namesIn(directory: string): Promise<readonly string[]> {
  return (await unlessMissing(readdir(directory))) ?? [];
}
