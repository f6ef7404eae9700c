/** The disks that a job reads or writes. Each request has a deadline. */
import { connect } from "node:net";
import { unlessAborted, withDeadline } from "#base/waiting.ts";
import type { NbdAddress } from "#model/backup/archive.ts";
import { connectNbd, type NbdClient } from "#nbd/nbd-client.ts";
import { CHUNK_BYTES, chunkCountOf } from "../format/manifest.ts";
import type { Job } from "./job.ts";

export interface OpenDisk extends Pick<NbdClient, "read" | "write" | "writeZeros" | "flush">, Disposable {
  /** The function says whether a chunk, by its index, has a byte with such flags. */
  findChunks(context: string, wanted: (flags: number) => boolean): Promise<(index: number) => boolean>;
}

/** Long enough to write out all that the host has cached, or to list the ranges of a very large disk. */
const TIMEOUT_MS = 10 * 60_000;

/** @throws as `connectNbd`; an error if the disk has another size */
export async function openDisk(
  { socketPath, exportName }: NbdAddress,
  { sizeBytes, contexts }: { readonly sizeBytes: number; readonly contexts: readonly string[] },
  { clock, signal }: Job,
): Promise<OpenDisk> {
  const limit = <T>(work: Promise<T>): Promise<T> =>
    withDeadline(clock, TIMEOUT_MS, signal, (limited) => unlessAborted(work, limited));
  using opening = new DisposableStack();
  const socket = opening.adopt(connect(socketPath), (connection) => void connection.destroy());
  const client = await limit(connectNbd(socket, exportName, contexts));
  if (client.sizeBytes !== sizeBytes) throw new Error(`the disk has ${client.sizeBytes} bytes instead of ${sizeBytes}`);

  async function findChunks(context: string, wanted: (flags: number) => boolean): Promise<(index: number) => boolean> {
    const found = new Uint8Array(chunkCountOf(sizeBytes));
    for await (const { offset, length } of client.ranges(context, wanted)) {
      found.fill(1, Math.floor(offset / CHUNK_BYTES), chunkCountOf(offset + length));
    }
    return (index) => found[index] === 1;
  }

  const opened = opening.move();
  return {
    read: (offset, length) => limit(client.read(offset, length)),
    write: (offset, data) => limit(client.write(offset, data)),
    writeZeros: (offset, length) => limit(client.writeZeros(offset, length)),
    flush: () => limit(client.flush()),
    findChunks: (context, wanted) => limit(findChunks(context, wanted)),
    [Symbol.dispose]: () => opened.dispose(),
  };
}
