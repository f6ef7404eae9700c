/** Declares where a runtime keeps serial logs. `model/vm/vm-log.ts` names the files, and `agent/log/` uses them. */
import type { Clock } from "#base/clock.ts";
import { unlessAborted } from "#base/waiting.ts";
import { createSetBackMarker, encodeOutput, encodeRecords } from "#model/log/log-frames.ts";
import type { SecretMask } from "#model/secret/secret-mask.ts";
import { type StoredLogFile, vmLogLimits } from "#model/vm/vm-log.ts";

/** The records of one write have at most this size together, so that they fit into a request to the guardian. */
export const MAXIMUM_RECORDS_BYTES = 96 * 1024;

/** A VM's own files go with `Runtime.remove`. The others stay until they are removed here. */
export interface LogFiles {
  /** VMs that have other files than their own. */
  vmIds(): Promise<readonly string[]>;
  list(vmId: string): Promise<readonly StoredLogFile[]>;
  /** Returns less if the file is shorter, or was removed. */
  read(vmId: string, name: string, position: number, length: number): Promise<Uint8Array>;
  /** Creates the file if necessary. Durable. @throws BlixardError DISK_FULL */
  append(vmId: string, name: string, data: Uint8Array): Promise<void>;
  rename(vmId: string, name: string, newName: string): Promise<void>;
  remove(vmId: string, name: string): Promise<void>;
  /** Adds OTLP records to the VM's own files. @throws BlixardError if its guest has ended, or the guardian is away */
  writeRecords(vmId: string, records: readonly string[]): Promise<void>;
  /** The VM's own files from this offset on, and then what is added, until the signal is aborted. */
  follow(vmId: string, offset: number, signal: AbortSignal): AsyncIterable<{ offset: number; data: Uint8Array }>;
}

export interface MemoryLogFiles extends LogFiles {
  /** A guest writes. Output beyond the limit is dropped. */
  write(vmId: string, text: string): void;
  /** What guests write from now on passes through this mask, as it does in a guardian. */
  setMask(vmId: string, mask: SecretMask): void;
  removeOwn(vmId: string): void;
}

const OWN = "serial-0.log";

export function createMemoryLogFiles(clock: Pick<Clock, "now">): MemoryLogFiles {
  const folders = new Map<string, Map<string, Uint8Array>>();
  const contentOf = (vmId: string, name: string): Uint8Array => folders.get(vmId)?.get(name) ?? new Uint8Array();
  const markers = new Map<string, (frames: Buffer) => Buffer>();
  const masks = new Map<string, SecretMask>();
  let written = Promise.withResolvers<void>();

  function append(vmId: string, name: string, data: Uint8Array): void {
    const folder = folders.get(vmId) ?? new Map<string, Uint8Array>();
    folders.set(vmId, folder.set(name, Buffer.concat([contentOf(vmId, name), data])));
  }

  function remove(vmId: string, name: string): void {
    folders.get(vmId)?.delete(name);
    if (folders.get(vmId)?.size === 0) folders.delete(vmId);
  }

  function write(vmId: string, unmarked: Buffer): void {
    const frames = markers.getOrInsertComputed(vmId, () => createSetBackMarker())(unmarked);
    if (contentOf(vmId, OWN).length + frames.length <= vmLogLimits.bytes) append(vmId, OWN, frames);
    written.resolve();
    written = Promise.withResolvers();
  }

  return {
    vmIds: async () => [...folders].flatMap(([vmId, folder]) => (folder.size > Number(folder.has(OWN)) ? vmId : [])),
    list: async (vmId) => [...(folders.get(vmId) ?? [])].map(([name, data]) => ({ name, sizeBytes: data.length })),
    read: async (vmId, name, position, length) => contentOf(vmId, name).subarray(position, position + length),
    append: async (vmId, name, data) => append(vmId, name, data),
    async rename(vmId, name, newName) {
      append(vmId, newName, contentOf(vmId, name));
      remove(vmId, name);
    },
    remove: async (vmId, name) => remove(vmId, name),
    async *follow(vmId, from, signal) {
      for (let offset = from; !signal.aborted;) {
        const data = contentOf(vmId, OWN).subarray(offset);
        if (data.length > 0) yield { offset, data };
        else await unlessAborted(written.promise, signal).catch(() => undefined);
        offset += data.length;
      }
    },
    write: (vmId, text) =>
      write(vmId, encodeOutput(clock.now(), Buffer.from(masks.get(vmId)?.applyToText(text) ?? text))),
    setMask: (vmId, mask) => void masks.set(vmId, mask),
    writeRecords: async (vmId, records) => write(vmId, encodeRecords(clock.now(), records)),
    removeOwn(vmId) {
      remove(vmId, OWN);
      markers.delete(vmId);
      masks.delete(vmId);
    },
  };
}
