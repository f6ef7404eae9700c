/** The disks that a job reads or writes. Each request has a deadline. */
import { connect } from "node:net";
import { unlessAborted, withDeadline } from "#base/waiting.ts";
import type { NbdSource } from "#model/backup/archive.ts";
import { findBlocks, findDataBlocks } from "#nbd/find-blocks.ts";
import { connectNbd, isDirty, type NbdClient } from "#nbd/nbd-client.ts";
import { CHUNK_BYTES } from "../format/manifest.ts";
import type { Job } from "./job.ts";

export interface OpenDisk extends Pick<NbdClient, "read" | "write" | "writeZeros" | "flush">, Disposable {
  /** One byte for each chunk: 1 if it may have data. */
  findData(): Promise<Uint8Array>;
  /** The same for the chunks that a bitmap marks. */
  findChanges(context: string): Promise<Uint8Array>;
}

/** Long enough to write out all that the host has cached, or to list the ranges of a very large disk. */
const TIMEOUT_MS = 10 * 60_000;

/** @throws as `connectNbd`; an error if the disk has another size */
export async function openDisk(
  named: NbdSource,
  { sizeBytes, contexts }: { readonly sizeBytes: number; readonly contexts: readonly string[] },
  { clock, host, signal }: Job,
): Promise<OpenDisk> {
  const source = { ...named, socketPath: host.findSocket(named.socketPath) };
  const limit = <T>(work: Promise<T>): Promise<T> =>
    withDeadline(clock, TIMEOUT_MS, signal, (limited) => unlessAborted(work, limited));
  using opening = new DisposableStack();
  const socket = opening.adopt(connect(source.socketPath), (connection) => void connection.destroy());
  const client = await limit(connectNbd(socket, source.exportName, contexts));
  if (client.sizeBytes !== sizeBytes) throw new Error(`the disk has ${client.sizeBytes} bytes instead of ${sizeBytes}`);

  const opened = opening.move();
  return {
    read: (offset, length) => limit(client.read(offset, length)),
    write: (offset, data) => limit(client.write(offset, data)),
    writeZeros: (offset, length) => limit(client.writeZeros(offset, length)),
    flush: () => limit(client.flush()),
    findData: () => limit(findDataBlocks(client, source, CHUNK_BYTES)),
    findChanges: (context) => limit(findBlocks(client, context, isDirty, CHUNK_BYTES)),
    [Symbol.dispose]: () => opened.dispose(),
  };
}
