/** Converts one disk of a reading to a qcow2 file that needs no other file. */
import { once } from "node:events";
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { Socket } from "node:net";
import { join } from "node:path";
import type { NbdAddress } from "#model/backup/archive.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import type { ExportedDisk } from "../../disk-backups.ts";
import type { VmFiles } from "../disks/confined-qemu-img.ts";
import { createScratchFile, SCRATCH_FOLDER } from "./scratch-space.ts";

const TIMEOUT_MS = 24 * 3_600_000;
const PIECE_BYTES = 2 ** 20;

export async function convertToQcow2(
  { vmId, directory, host: { confinement, tools } }: VmFiles,
  { name, socketPath, exportName }: NbdAddress & { readonly name: string },
  signal: AbortSignal,
): Promise<ExportedDisk> {
  const fileName = `export-${name}.qcow2`;
  await createScratchFile({ directory: directory.guest, user: confinement.userOf(vmId) }, fileName, 0);
  using cleanUp = new DisposableStack();
  // Paused, because the server's greeting is for qemu-img.
  const connection = cleanUp.adopt(new Socket().pause(), (socket) => void socket.destroy());
  await once(connection.connect(socketPath), "connect");
  const program = findTool("qemu-img", tools);
  const source = { driver: "raw", file: { driver: "nbd", server: { type: "fd", str: "3" }, export: exportName } };
  const [command = "", ...args] = [
    ...confinement.wrapperFor(vmId, { needsHostNetwork: false }),
    ...[program, "convert", "-O", "qcow2", `json:${JSON.stringify(source)}`, join(SCRATCH_FOLDER, fileName)],
  ];
  const environment = toolEnvironment(program, tools);
  await runCommandOrThrow({
    command,
    args,
    environment,
    cwd: directory.guest,
    extra: [connection],
    timeoutMs: TIMEOUT_MS,
    signal,
  });
  const path = join(directory.guest, SCRATCH_FOLDER, fileName);
  const { size } = await stat(path);
  // The file is opened when it is first read, so that a caller who never reads leaves nothing open.
  async function* read(): AsyncGenerator<Uint8Array> {
    yield* createReadStream(path, { highWaterMark: PIECE_BYTES, end: size - 1, signal });
  }
  return { sizeBytes: size, data: read() };
}
