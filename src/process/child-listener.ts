/**
 * A Unix socket on which a child process listens, and to which only we can connect: its name is removed at once, and we
 * keep a reference to it. It accepts connections from the start, even if the child does so later.
 */
import type { Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { chmodSync, chownSync, closeSync, linkSync, openSync, rmSync, unlinkSync } from "node:fs";
import { createServer, type Server, Socket } from "node:net";
import { basename, dirname, join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { KEEP_ALIVE } from "#base/keep-alive.ts";
import { succeeds } from "#base/waiting.ts";
import { O_PATH } from "./foreign-folder.ts";

export interface ChildListener {
  /** Our other processes can use this path until the listener is closed. */
  readonly path: string;
  /** A connection from which nothing was read. Undefined if the child has ended. */
  connect(): Promise<Socket | undefined>;
  close(): void;
}

/** A path by which other processes of this user, too, reach the file of one of our descriptors. */
export function pathOfDescriptor(descriptor: number): string {
  return `/proc/${process.pid}/fd/${descriptor}`;
}

/**
 * @param dir for a temporary name; `name` must be unique in it
 * @param start must start the child with this descriptor before it returns or waits for anything
 * @param alsoAs a path in the same file system, by which others may connect. The caller removes it
 * @throws BlixardError INTERNAL; errors of `start`
 */
export function listenInChild<T>(
  dir: string,
  name: string,
  start: (descriptor: number) => T,
  alsoAs?: string,
): { readonly started: T; readonly listener: ChildListener } {
  const directory = openSync(dir, "r");
  const server = createServer();
  try {
    // Reported below, because there is no descriptor then.
    server.on("error", () => {});
    // A short path: that of a socket may have at most 107 bytes.
    server.listen(`/proc/self/fd/${directory}/${name}`);
    const descriptor = descriptorOf(server);
    if (alsoAs !== undefined) linkSync(join(dir, name), alsoAs);
    const reference = openSync(join(dir, name), O_PATH);
    unlinkSync(join(dir, name));
    return { started: start(descriptor), listener: toListener(reference) };
  } finally {
    // From the next turn of the event loop on, Node.js would accept the connections itself.
    server.close();
    closeSync(directory);
  }
}

/**
 * A socket with a name, on which a child listens that cannot create it. It replaces an earlier one.
 * @param start as for `listenInChild`
 * @param access who may connect. Default: our user
 */
export function listenAtPath<T>(
  path: string,
  start: (descriptor: number) => T,
  { mode = 0o600, uid = -1, gid = -1 }: { readonly mode?: number; readonly uid?: number; readonly gid?: number } = {},
): T {
  const temporaryName = `${basename(path)}.new`;
  for (const old of [path, `${path}.new`]) rmSync(old, { force: true });
  const grantAndStart = (descriptor: number): T => {
    chmodSync(path, mode);
    chownSync(path, uid, gid);
    return start(descriptor);
  };
  const { started, listener } = listenInChild(dirname(path), temporaryName, grantAndStart, path);
  listener.close();
  return started;
}

/**
 * Returns the descriptor of a socket that listens. Node.js has no public way to read it.
 * @throws BlixardError INTERNAL
 */
export function descriptorOf(socket: Server | Socket | UdpSocket): number {
  const state = Object.getOwnPropertySymbols(socket).find(({ description }) => description === "state symbol");
  const handle =
    state === undefined ? hiddenField(socket, "_handle") : hiddenField(hiddenField(socket, state), "handle");
  const fd = hiddenField(handle, "fd");
  if (typeof fd === "number" && fd >= 0) return fd;
  throw new BlixardError("INTERNAL", "cannot create a socket on which a child process can listen");
}

function hiddenField(owner: unknown, key: string | symbol): unknown {
  return typeof owner === "object" && owner !== null ? Reflect.get(owner, key) : undefined;
}

function toListener(reference: number): ChildListener {
  return {
    path: pathOfDescriptor(reference),
    async connect() {
      const socket = new Socket();
      socket.pause();
      socket.on("error", () => {}).connect(`/proc/self/fd/${reference}`);
      return (await succeeds(once(socket, "connect"))) ? socket : undefined;
    },
    close: () => closeSync(reference),
  };
}

/**
 * Connections that a child accepts from this TCP server send without delay, and notice a lost peer. They inherit that from
 * the socket. Node.js only sets it on those that it accepts itself.
 * @throws BlixardError INTERNAL
 */
export function tuneListener(server: Server, { initialDelay, interval, count }: typeof KEEP_ALIVE): void {
  const handle = hiddenField(server, "_handle");
  const set = (name: string, ...values: readonly number[]): void => {
    const method = hiddenField(handle, name);
    if (typeof method !== "function") throw new BlixardError("INTERNAL", `the listener has no method ${name}`);
    method.call(handle, true, ...values);
  };
  set("setNoDelay");
  set("setKeepAlive", initialDelay / 1000, interval / 1000, count);
}
