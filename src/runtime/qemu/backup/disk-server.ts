/** Serves disks that no guest uses, with NBD. The server is confined like the VM's QEMU, and ends with the daemon. */
import { randomUUID } from "node:crypto";
import { open } from "node:fs/promises";
import type { NbdAddress } from "#model/backup/archive.ts";
import type { MaterializedDisk } from "#model/image/image.ts";
import { listenInChild } from "#process/child-listener.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import type { VmFiles } from "../disks/confined-qemu-img.ts";
import { diskFileName, OVERLAY_NAME } from "../disks/vm-disks.ts";

export interface ServedDisks {
  /** That contains their files. */
  readonly folder: string;
  readonly names: readonly string[];
  /** Below the root disk. */
  readonly base: Pick<MaterializedDisk, "path" | "format"> | undefined;
  readonly isWritable: boolean;
}

/** Disposing of it kills the server. What was written and flushed stays. */
export interface DiskServer extends AsyncDisposable {
  addressOf(name: string): NbdAddress;
  readonly process: ChildHandle;
}

const DESCRIPTORS = { listener: 3, base: 4 };

/** @throws BlixardError TOOL_MISSING */
export async function serveDisks({ vmId, directory, host }: VmFiles, disks: ServedDisks): Promise<DiskServer> {
  const program = findTool("qemu-storage-daemon", host.tools);
  // A reader of an earlier server must not find this one.
  const session = randomUUID();
  const [command = "", ...args] = [
    ...host.confinement.wrapperFor(vmId, { needsHostNetwork: false }),
    ...[program, "--nbd-server", `addr.type=fd,addr.str=${DESCRIPTORS.listener}`],
    ...disks.names.flatMap((name, index) => planExport(disks, name, `disk${index}`, `${session}-${name}`)),
  ];
  await using base = disks.base && (await open(disks.base.path, "r"));
  const { started, listener } = listenInChild(directory.root, session, (descriptor) =>
    spawnProcess({
      command,
      args,
      cwd: disks.folder,
      environment: toolEnvironment(program, host.tools),
      extra: [descriptor, ...(base === undefined ? [] : [base.fd])],
      parentDeathSignal: "KILL",
    }),
  );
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

function planExport({ base, isWritable }: ServedDisks, name: string, node: string, exportName: string): string[] {
  const baseFile = { driver: "file", filename: `/proc/self/fd/${DESCRIPTORS.base}`, "read-only": true };
  // Never use the backing file that the header of a disk names.
  const backing =
    name === OVERLAY_NAME && base !== undefined
      ? { driver: base.format, "read-only": true, file: baseFile, ...(base.format === "qcow2" && { backing: null }) }
      : null;
  const file = { driver: "file", filename: diskFileName(name) };
  return [
    ...["--blockdev", JSON.stringify({ driver: "qcow2", "node-name": node, "read-only": !isWritable, file, backing })],
    ...[
      "--export",
      JSON.stringify({ type: "nbd", id: node, "node-name": node, name: exportName, writable: isWritable }),
    ],
  ];
}
