/** Serves files that no QEMU has open, with NBD. The server is confined like the VM's QEMU, and ends with the daemon. */
import { randomUUID } from "node:crypto";
import { open } from "node:fs/promises";
import type { NbdAddress } from "#model/backup/archive.ts";
import type { DiskBase } from "#model/image/image.ts";
import { listenInChild } from "#process/child-listener.ts";
import { findTool } from "#process/find-tool.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import type { VmFiles } from "#disks/qemu/confined-qemu-img.ts";
import { diskFileName, OVERLAY_NAME } from "#disks/qemu/vm-disks.ts";
import { baseNode } from "../plan/base-node.ts";

export interface ExportedFiles {
  readonly folder: string;
  readonly names: readonly string[];
  /** The image below the root disk. */
  readonly base: DiskBase | undefined;
  readonly isWritable: boolean;
  /** The names are those of raw files. Default: they are those of a VM's disks. */
  readonly areRaw?: boolean;
  /** The server can also be reached at this path. */
  readonly socketPath?: string;
}

/** Disposing of it kills the server. What was written and flushed stays. */
export interface StorageDaemon extends AsyncDisposable {
  addressOf(name: string): NbdAddress;
  readonly process: ChildHandle;
}

const DESCRIPTORS = { listener: 3, base: 4 };

/** @throws BlixardError TOOL_MISSING */
export async function serveDisks({ vmId, directory, host }: VmFiles, disks: ExportedFiles): Promise<StorageDaemon> {
  const program = findTool("qemu-storage-daemon", host.tools);
  // A reader of an earlier server must not find this one.
  const session = randomUUID();
  const jailed = host.confinement.confine(vmId, program, { folder: disks.folder, reads: disks.base?.layerPaths ?? [] });
  const args = [
    ...["--nbd-server", `addr.type=fd,addr.str=${DESCRIPTORS.listener}`],
    ...disks.names.flatMap((name, index) => planExport(disks, name, `disk${index}`, `${session}-${name}`)),
  ];
  await using base = disks.base && (await open(disks.base.path, "r"));
  const start = (descriptor: number): Promise<ChildHandle> =>
    spawnProcess({
      ...jailed,
      args,
      extra: [descriptor, ...(base === undefined ? [] : [base.fd])],
      parentDeathSignal: "KILL",
    });
  const { started, listener } = listenInChild(directory.root, session, start, disks.socketPath);
  await using opening = new AsyncDisposableStack();
  opening.defer(() => listener.close());
  const process = opening.adopt(await started, async (child) => {
    child.kill("SIGKILL");
    await child.ended;
  });
  const opened = opening.move();
  return {
    addressOf: (name) => ({ socketPath: listener.path, exportName: `${session}-${name}` }),
    process,
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}

function planExport(disks: ExportedFiles, name: string, node: string, exportName: string): string[] {
  const { isWritable, areRaw = false } = disks;
  const driver = areRaw ? { driver: "file", filename: name, discard: "unmap" } : planQcow2(disks, name);
  const blockdev = { ...driver, "node-name": node, "read-only": !isWritable };
  const exported = { type: "nbd", id: node, "node-name": node, name: exportName, writable: isWritable };
  return ["--blockdev", JSON.stringify(blockdev), "--export", JSON.stringify(exported)];
}

function planQcow2({ base }: ExportedFiles, name: string): object {
  // Never use the backing file that the header of a disk names.
  const hasBase = name === OVERLAY_NAME && base !== undefined;
  const backing = hasBase ? baseNode(base, `/proc/self/fd/${DESCRIPTORS.base}`) : null;
  return { driver: "qcow2", file: { driver: "file", filename: diskFileName(name) }, backing };
}
