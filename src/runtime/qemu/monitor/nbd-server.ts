/** The NBD server of a guest's QEMU. There is only one, so all who export disks share it, and nobody stops it. */
import { chown, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { pathOfDescriptor } from "#process/child-listener.ts";
import { ForeignFolder } from "#process/foreign-folder.ts";
import type { QemuDirectory } from "./qemu-socket.ts";
import type { Execute } from "./qmp-client.ts";

/** Disposing of it leaves the server running. */
export interface NbdServer extends AsyncDisposable {
  /** The path is short, and valid for all processes of the node's user until this is disposed of. */
  readonly socketPath: string;
}

/** Only here may QEMU create its socket. */
const DIRECTORY = "nbd";
const SOCKET = `${DIRECTORY}/disks.sock`;

/**
 * Starts it unless it runs.
 * @throws BlixardError HYPERVISOR_FAILED; errors of the file system
 */
export async function ensureNbdServer(execute: Execute, { directory, user }: QemuDirectory): Promise<NbdServer> {
  await mkdir(join(directory, DIRECTORY), { recursive: true, mode: 0o700 });
  if (user !== undefined) await chown(join(directory, DIRECTORY), user.uid, user.gid);
  await execute("nbd-server-start", { addr: { type: "unix", data: { path: SOCKET } } }).catch((error: unknown) => {
    if (!(error instanceof BlixardError && error.message.includes("already running"))) throw error;
  });
  // A guest may have taken over its QEMU, and made the name a link to another socket of this host.
  await using folder = await ForeignFolder.open(directory);
  const socket = await folder.findSocket(SOCKET);
  return { socketPath: pathOfDescriptor(socket.fd), [Symbol.asyncDispose]: () => socket.close() };
}
