/**
 * Sockets in QEMU's working directory, by which QEMU sends and receives the state of a guest under its confinement. Paths
 * of sockets are short, and these may be long, so they begin at an open directory.
 */
import { chmod, chown, open, rm } from "node:fs/promises";
import { connect, createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { ForeignFolder } from "#process/foreign-folder.ts";
import type { GuestUser } from "../host/confinement.ts";

export interface QemuDirectory {
  /** QEMU's working directory. */
  readonly directory: string;
  /** User of QEMU. Undefined: the node's own user. */
  readonly user: GuestUser | undefined;
}

/** Creates a socket. QEMU can connect until the result is disposed of. */
export async function listenToQemu(
  folder: QemuDirectory,
  name: string,
  onConnection: (socket: Socket) => void,
): Promise<AsyncDisposable> {
  await using opening = new AsyncDisposableStack();
  const server = createServer({ allowHalfOpen: true }, onConnection);
  opening.defer(async () => {
    server.close();
    await rm(join(folder.directory, name), { force: true });
  });
  await listen(server, folder, name);
  return opening.move();
}

async function listen(server: Server, { directory, user }: QemuDirectory, name: string): Promise<void> {
  const socketPath = join(directory, name);
  await rm(socketPath, { force: true });
  await using handle = await open(directory, "r");
  await new Promise<void>((resolve, reject) => {
    // It stays, because a later error must not end the daemon.
    server.on("error", reject);
    server.listen(`/proc/self/fd/${handle.fd}/${name}`, resolve);
  });
  await chmod(socketPath, 0o600);
  if (user !== undefined) await chown(socketPath, user.uid, user.gid);
}

/** Connects to a socket that QEMU or its relay has made, and never through a link to another one. */
export async function connectToQemu(directory: string, name: string): Promise<Socket> {
  await using folder = await ForeignFolder.open(directory);
  await using handle = await folder.findSocket(name);
  return await new Promise<Socket>((resolve, reject) => {
    const socket = connect({ path: `/proc/self/fd/${handle.fd}`, allowHalfOpen: true });
    socket.once("connect", () => resolve(socket)).once("error", reject);
  });
}
