/** Opens the two listeners. An address in use is an error; the socket of a dead daemon is replaced. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { chmod, lstat, mkdir, rename, rm } from "node:fs/promises";
import { type AddressInfo, connect, createServer, type ListenOptions, type Server, type Socket } from "node:net";
import { dirname, join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { KEEP_ALIVE } from "#base/keep-alive.ts";
import { MAXIMUM_SOCKET_PATH_BYTES } from "#base/socket-path.ts";
import { systemCodeOf } from "#base/system-error.ts";

export interface Listener {
  /** Accepts no more connections. Open ones continue, and are not awaited. */
  close(): Promise<void>;
}

/** While the daemon is frozen, connections pile up. With a full queue, the kernel would no longer answer probes. */
const BACKLOG = 4096;
const SOCKET_CHECK_MS = 1_000;

/**
 * Listens on a path that only the owner can open.
 * @throws BlixardError PORT_TAKEN if a live process listens there, DATA_DIRECTORY_UNUSABLE
 */
export async function listenOnSocket(path: string, onConnection: (socket: Socket) => void): Promise<Listener> {
  if (Buffer.byteLength(path) > MAXIMUM_SOCKET_PATH_BYTES) {
    throw new BlixardError("DATA_DIRECTORY_UNUSABLE", `the socket path ${path} is too long`, {
      hint: `Use a shorter run directory: the path may have at most ${MAXIMUM_SOCKET_PATH_BYTES} bytes.`,
    });
  }
  if (await isAlive(path)) {
    throw new BlixardError("PORT_TAKEN", `another process listens on ${path}`, {
      hint: "Stop the other node, or use another data directory for this one.",
    });
  }
  let bound = await bindSocket(path, onConnection);
  let restoring: Promise<void> | undefined;
  // Cleaners of temporary files may delete the socket. The node would then run but be unreachable.
  const watch = setInterval(() => {
    if (restoring === undefined && !existsSync(path)) restoring = restore().finally(() => (restoring = undefined));
  }, SOCKET_CHECK_MS);
  watch.unref();

  async function restore(): Promise<void> {
    const lost = bound;
    const next = await bindSocket(path, onConnection).catch(() => undefined);
    if (next === undefined) return;
    bound = next;
    lost.server.close();
  }

  return {
    async close() {
      clearInterval(watch);
      await restoring;
      const file = await lstat(path).catch(() => undefined);
      if (file?.ino === bound.inode) await rm(path, { force: true });
      bound.server.close();
    },
  };
}

/**
 * The socket is created under another name and renamed, so that it appears with its permissions and replaces a dead
 * one.
 */
async function bindSocket(path: string, onConnection: (socket: Socket) => void) {
  const temporary = join(dirname(path), `.${randomUUID().slice(0, 8)}`);
  const server = createServer({ noDelay: true }, onConnection);
  try {
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    await listen(server, { path: temporary });
    await chmod(temporary, 0o600);
    await rename(temporary, path);
    return { server, inode: (await lstat(path)).ino };
  } catch (error) {
    server.close();
    await rm(temporary, { force: true }).catch(() => undefined);
    throw new BlixardError("DATA_DIRECTORY_UNUSABLE", `cannot listen on ${path}`, {
      cause: error,
      hint: "Check the run directory's owner and permissions.",
    });
  }
}

/** @throws BlixardError PORT_TAKEN, CONFIG_INVALID */
export async function listenOnTcp(
  address: { readonly host: string; readonly port: number },
  onConnection: (socket: Socket) => void,
): Promise<Listener & { readonly port: number }> {
  // Otherwise, the streams of a machine that has vanished would stay open, and count against its limit forever.
  const server = createServer({ noDelay: true }, (socket) => onConnection(socket.setKeepAlive(KEEP_ALIVE)));
  try {
    await listen(server, { host: address.host, port: address.port });
  } catch (error) {
    throw describeListenError(error, address);
  }
  return {
    port: (server.address() as AddressInfo).port,
    // Its callback would wait for all connections, also for those that tunnels have taken over.
    close: async () => void server.close(),
  };
}

function describeListenError(error: unknown, { host, port }: { host: string; port: number }): BlixardError {
  if (systemCodeOf(error) === "EADDRINUSE") {
    return new BlixardError("PORT_TAKEN", `another process listens on ${host}:${port}`, {
      cause: error,
      hint: `Find the process with \`ss -ltnp 'sport = :${port}'\` and stop it, or set another port in [node] bind (0 selects a free port).`,
    });
  }
  return new BlixardError("CONFIG_INVALID", `cannot listen on ${host}:${port}`, {
    cause: error,
    hint: "Set [node] bind to an address of this machine and a port above 1023. Behind NAT, the public address belongs in [node] public_address.",
  });
}

/** Returns whether a process accepts connections on a socket. A dead daemon's socket file still exists. */
async function isAlive(path: string): Promise<boolean> {
  return await new Promise((resolve) => {
    const socket = connect({ path });
    const settle = (alive: boolean): void => {
      socket.destroy();
      resolve(alive);
    };
    socket.once("connect", () => settle(true));
    // A full backlog (EAGAIN) means a busy daemon, not a dead one.
    socket.once("error", (error: NodeJS.ErrnoException) => settle(error.code === "EAGAIN"));
  });
}

async function listen(server: Server, address: ListenOptions): Promise<void> {
  await once(server.listen({ ...address, backlog: BACKLOG }), "listening");
  // Running out of file descriptors must not end the daemon. It accepts the next connection again.
  server.on("error", () => undefined);
}
