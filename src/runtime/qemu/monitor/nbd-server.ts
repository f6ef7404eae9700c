/** The NBD server of a guest's QEMU. There is only one, so all who export disks share it, and nobody stops it. */
import { chown, type FileHandle, mkdir, open } from "node:fs/promises";
import { constants } from "node:fs";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { O_PATH, pathOfDescriptor } from "#process/child-listener.ts";
import type { QemuDirectory } from "./qemu-socket.ts";
import type { Execute } from "./qmp-client.ts";
import { query } from "./qmp-query.ts";

/** Disposing of it leaves the server running. */
export interface NbdServer extends AsyncDisposable {
  /** Short, and valid for all processes of the node's user until this is disposed of. */
  readonly socketPath: string;
}

/** Earlier versions of QEMU can abort while they export a disk that an I/O thread serves. */
export const FIRST_VERSION_WITH_DISK_THREAD = 9;

/** Only here may QEMU create its socket. */
const DIRECTORY = "nbd";
const SOCKET = `${DIRECTORY}/disks.sock`;

/**
 * Starts it unless it runs.
 * @throws BlixardError VM_STATE_CONFLICT if exports would endanger the guest, HYPERVISOR_FAILED; errors of the file system
 */
export async function ensureNbdServer(execute: Execute, { directory, user }: QemuDirectory): Promise<NbdServer> {
  const isOld = (await query(execute, "query-version")).qemu.major < FIRST_VERSION_WITH_DISK_THREAD;
  if (isOld && (await query(execute, "query-iothreads")).length > 0) {
    throw new BlixardError(
      "VM_STATE_CONFLICT",
      "an earlier release started this guest, so its disks cannot be read while it runs",
      {
        hint: "Restart the VM once, or move it to another node.",
      },
    );
  }
  await mkdir(join(directory, DIRECTORY), { recursive: true, mode: 0o700 });
  if (user !== undefined) await chown(join(directory, DIRECTORY), user.uid, user.gid);
  await execute("nbd-server-start", { addr: { type: "unix", data: { path: SOCKET } } }).catch((error: unknown) => {
    if (!(error instanceof BlixardError && error.message.includes("already running"))) throw error;
  });
  const socket = await openSocket(join(directory, SOCKET));
  return { socketPath: pathOfDescriptor(socket.fd), [Symbol.asyncDispose]: () => socket.close() };
}

/** A guest may have taken over its QEMU, and made the name a link to another socket of this host. */
async function openSocket(path: string): Promise<FileHandle> {
  const handle = await open(path, O_PATH | constants.O_NOFOLLOW);
  if ((await handle.stat()).isSocket()) return handle;
  await handle.close();
  throw new BlixardError("HYPERVISOR_FAILED", `${path} is not a socket`);
}
