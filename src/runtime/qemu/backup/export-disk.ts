/**
 * Copies one disk of a reading to a qcow2 file that needs no other file. `qemu-img convert` cannot do it, because it would
 * rely on the ranges of the reading alone (see `NbdSource`).
 */
import { createReadStream } from "node:fs";
import { rm, stat } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { forEachConcurrently } from "#base/concurrency.ts";
import type { BackupPart, NbdSource } from "#model/backup/archive.ts";
import { findDataBlocks } from "#nbd/find-blocks.ts";
import { ALLOCATION, connectNbd, type NbdClient } from "#nbd/nbd-client.ts";
import { findTool } from "#process/find-tool.ts";
import type { ExportedDisk } from "../../disk-backups.ts";
import type { VmFiles } from "#disks/qemu/confined-qemu-img.ts";
import { diskFileName, ensureDisks } from "#disks/qemu/vm-disks.ts";
import { serveDisks } from "./storage-daemon.ts";
import { SCRATCH_FOLDER } from "./scratch-space.ts";

const BLOCK_BYTES = 2 ** 20;
const CONCURRENT_BLOCKS = 4;
const EMPTY_CLUSTER = Buffer.alloc(2 ** 16);

export async function copyToQcow2(
  files: VmFiles,
  { name, sizeBytes }: BackupPart,
  from: NbdSource,
  signal: AbortSignal,
): Promise<ExportedDisk> {
  const { vmId, directory, host } = files;
  const folder = join(directory.guest, SCRATCH_FOLDER);
  await ensureDisks({
    dir: folder,
    image: { disk: undefined },
    rootSizeBytes: 0,
    isRootPersistent: false,
    disks: [{ name, sizeBytes, kind: "persistent" }],
    areMade: false,
    user: host.confinement.userOf(vmId),
    findQemuImg: () => findTool("qemu-img", host.tools),
    signal,
  });
  {
    await using server = await serveDisks(files, { folder, names: [name], base: undefined, isWritable: true });
    const to = server.addressOf(name);
    using source = await connectNbd(connect({ path: from.socketPath, signal }), from.exportName, [ALLOCATION]);
    using copy = await connectNbd(connect({ path: to.socketPath, signal }), to.exportName);
    const hasData = await findDataBlocks(source, from, BLOCK_BYTES);
    const blocks = hasData.keys().filter((block) => hasData[block] === 1);
    await forEachConcurrently(blocks, CONCURRENT_BLOCKS, async (block) => {
      const offset = block * BLOCK_BYTES;
      await writeWithoutZeros(copy, offset, await source.read(offset, Math.min(BLOCK_BYTES, sizeBytes - offset)));
    });
    await copy.flush();
  }
  const path = join(folder, diskFileName(name));
  // The file is opened when it is first read, so that a caller who never reads leaves nothing open.
  async function* read(): AsyncGenerator<Uint8Array> {
    yield* createReadStream(path, { highWaterMark: BLOCK_BYTES, signal });
    await rm(path, { force: true });
  }
  return { sizeBytes: (await stat(path)).size, data: read() };
}

async function writeWithoutZeros(copy: NbdClient, offset: number, data: Buffer): Promise<void> {
  let start = 0;
  for (let at = 0; start < data.length; at += EMPTY_CLUSTER.length) {
    // After the end, it is empty.
    const cluster = data.subarray(at, at + EMPTY_CLUSTER.length);
    if (!cluster.equals(EMPTY_CLUSTER.subarray(0, cluster.length))) continue;
    if (at > start) await copy.write(offset + start, data.subarray(start, at));
    start = at + EMPTY_CLUSTER.length;
  }
}
