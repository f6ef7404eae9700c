/**
 * Sockets in QEMU's working directory, by which QEMU sends and receives the state of a guest under its confinement. Paths
 * of sockets are short, and these may be long, so they begin at an open directory.
 */
import { once } from "node:events";
import { chmod, chown, open, rm } from "node:fs/promises";
import { connect, createServer, type Socket } from "node:net";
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
  { directory, user }: QemuDirectory,
  name: string,
  onConnection: (socket: Socket) => void,
): Promise<AsyncDisposable> {
  await using opening = new AsyncDisposableStack();
  const socketPath = join(directory, name);
  // A later error must not end the daemon.
  const server = createServer({ allowHalfOpen: true }, onConnection).on("error", () => {});
  opening.defer(() => rm(socketPath, { force: true }));
  opening.defer(() => void server.close());
  await rm(socketPath, { force: true });
  await using handle = await open(directory, "r");
  await once(server.listen(`/proc/self/fd/${handle.fd}/${name}`), "listening");
  await chmod(socketPath, 0o600);
  if (user !== undefined) await chown(socketPath, user.uid, user.gid);
  return opening.move();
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
