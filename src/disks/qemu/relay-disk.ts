/**
 * Carries QEMU's writes to the copies of one disk. To QEMU, it is an NBD server that never fails.
 *
 * QEMU 7.2.22 completes a write of the guest even if the copy refuses it, also with `copy-mode=write-blocking`. So
 * only a success is passed on. After a refusal or a broken connection, the request waits here, and is sent again to the
 * next server. Source of the format: `doc/proto.md` of the NBD project.
 *
 * Copies are named by their epochs. There are two while one replaces the other, because QEMU allows one job for each disk.
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";

export interface RelayDisk {
  /** Call it after the handshake. It ends QEMU's previous connection, and with it those to the servers. */
  serve(qemu: Duplex): void;
  /** A request succeeds when all these copies have confirmed it. While there is none, it waits. */
  setTargets(epochs: readonly number[]): void;
  /** Call it after the handshake. It sends everything that waits for this copy, which need not be a target yet. */
  connect(epoch: number, server: Duplex): void;
  isConnected(epoch: number): boolean;
  /** Returns how long the oldest request has been waiting for this copy, or 0 if none waits. */
  waitingMs(epoch: number): number;
  /** Keeps new writes to this range from one copy. The function sends them, and returns all that were under way meanwhile. */
  lock(epoch: number, range: ByteRange): () => readonly ByteRange[];
  /** The copy has ended. From now on, every request succeeds without it. */
  release(): void;
}

export interface RelayDiskOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  /** A request is confirmed. */
  readonly onConfirmed: (epoch: number, waitedMs: number) => void;
  readonly onProblem: (epoch: number, problem: string) => void;
}

interface Request extends ByteRange {
  readonly message: Buffer;
  readonly sinceMs: number;
  /** These targets have not confirmed it yet. */
  readonly open: Map<number, "held" | "sent">;
}

const REQUEST = { magic: 0x25609513, bytes: 28 };
const REPLY = { magic: 0x67446698, bytes: 16 };
const COMMAND = { write: 1, trim: 4, writeZeros: 6 };
const COMMANDS: ReadonlySet<number> = new Set(Object.values(COMMAND));
const FORCE_UNIT_ACCESS = 1;
const NO_SPACE = 28;
/** QEMU's own limits. A guest may have taken it over. */
const MAXIMUM_REQUESTS = 16;
const MAXIMUM_WRITE_BYTES = 2 ** 25;
const MAXIMUM_TOUCHED = 1024;

export function createRelayDisk({ clock, onConfirmed, onProblem }: RelayDiskOptions): RelayDisk {
  /** The keys are the requests' cookies, and the oldest request comes first. */
  const requests = new Map<bigint, Request>();
  let qemu: Duplex | undefined;
  let targets: ReadonlySet<number> = new Set();
  const servers = new Map<number, Duplex>();
  let lock: { readonly epoch: number; readonly range: ByteRange; touched: ByteRange[] } | undefined;
  let isReleased = false;

  function send(request: Request, epoch: number): void {
    const isHeld = lock?.epoch === epoch && touchesLock(request);
    request.open.set(epoch, isHeld ? "held" : "sent");
    if (!isHeld) servers.get(epoch)?.write(request.message);
  }

  function onRequest(message: Buffer): boolean {
    const cookie = message.readBigUInt64BE(8);
    if (requests.size >= MAXIMUM_REQUESTS || requests.has(cookie)) return false;
    if (isReleased) return (confirm(cookie), true);
    // The server syncs writes by itself, but would keep a trim in its memory.
    if (message.readUInt16BE(6) === COMMAND.trim) message.writeUInt16BE(FORCE_UNIT_ACCESS, 4);
    const offset = Number(message.readBigUInt64BE(16));
    const length = message.readUInt32BE(24);
    const request: Request = { offset, length, message, sinceMs: clock.monotonicMs(), open: new Map() };
    requests.set(cookie, request);
    for (const epoch of targets) send(request, epoch);
    return true;
  }

  function touchesLock({ offset, length }: ByteRange): boolean {
    if (lock === undefined) return false;
    if (offset >= lock.range.offset + lock.range.length || offset + length <= lock.range.offset) return false;
    if (lock.touched.push({ offset, length }) > MAXIMUM_TOUCHED) lock.touched = [lock.range];
    return true;
  }

  function onReply(epoch: number, reply: Buffer): boolean {
    const error = reply.readUInt32BE(4);
    const cookie = reply.readBigUInt64BE(8);
    const request = requests.get(cookie);
    if (error !== 0)
      onProblem(epoch, error === NO_SPACE ? "its disk is full" : `it refuses writes with error ${error}`);
    if (error !== 0 || request?.open.get(epoch) !== "sent") return false;
    request.open.delete(epoch);
    if (request.open.size === 0) confirm(cookie);
    onConfirmed(epoch, clock.monotonicMs() - request.sinceMs);
    return true;
  }

  function confirm(cookie: bigint): void {
    requests.delete(cookie);
    const reply = Buffer.alloc(REPLY.bytes);
    reply.writeUInt32BE(REPLY.magic);
    reply.writeBigUInt64BE(cookie, 8);
    qemu?.write(reply);
  }

  function disconnect(epoch: number): void {
    servers.get(epoch)?.destroy();
    servers.delete(epoch);
  }

  function forgetQemu(): void {
    qemu?.destroy();
    qemu = undefined;
    // QEMU repeats them with other cookies. The old ones must not be written after newer data.
    if (requests.size > 0) for (const epoch of targets) disconnect(epoch);
    requests.clear();
  }

  return {
    serve(next) {
      forgetQemu();
      qemu = next;
      next.once("close", () => qemu === next && forgetQemu());
      readMessages(next, REQUEST.bytes, lengthOfRequest, onRequest);
    },
    setTargets(epochs) {
      const before = targets;
      targets = new Set(epochs);
      const ended = before.difference(targets);
      for (const epoch of ended) disconnect(epoch);
      for (const [cookie, request] of requests) {
        for (const epoch of ended) request.open.delete(epoch);
        for (const epoch of targets.difference(before)) send(request, epoch);
        if (request.open.size === 0 && targets.size > 0) confirm(cookie);
      }
    },
    connect(epoch, server) {
      disconnect(epoch);
      if (isReleased || server.destroyed) return void server.destroy();
      servers.set(epoch, server);
      server.once("close", () => servers.get(epoch) === server && disconnect(epoch));
      readMessages(server, REPLY.bytes, lengthOfReply, (reply) => onReply(epoch, reply));
      for (const { open, message } of requests.values()) if (open.get(epoch) === "sent") server.write(message);
    },
    isConnected: (epoch) => servers.has(epoch),
    waitingMs(epoch) {
      const oldest = requests.values().find(({ open }) => open.has(epoch));
      return oldest === undefined ? 0 : clock.monotonicMs() - oldest.sinceMs;
    },
    lock(epoch, range) {
      const own = (lock = { epoch, range, touched: [] as ByteRange[] });
      for (const request of requests.values()) touchesLock(request);
      return () => {
        lock = undefined;
        for (const request of requests.values()) if (request.open.get(epoch) === "held") send(request, epoch);
        return own.touched;
      };
    },
    release() {
      isReleased = true;
      for (const epoch of servers.keys()) disconnect(epoch);
      for (const cookie of requests.keys()) confirm(cookie);
    },
  };
}

function lengthOfReply(header: Buffer): number {
  return header.readUInt32BE() === REPLY.magic ? REPLY.bytes : 0;
}

function lengthOfRequest(header: Buffer): number {
  const command = header.readUInt16BE(6);
  const dataBytes = command === COMMAND.write ? header.readUInt32BE(24) : 0;
  const isValid = header.readUInt32BE() === REQUEST.magic && COMMANDS.has(command) && dataBytes <= MAXIMUM_WRITE_BYTES;
  return isValid ? REQUEST.bytes + dataBytes : 0;
}

/**
 * @param lengthOf of the whole message. 0 ends the connection
 * @param onMessage false ends the connection
 */
function readMessages(
  from: Duplex,
  headerBytes: number,
  lengthOf: (header: Buffer) => number,
  onMessage: (message: Buffer) => boolean,
): void {
  let parts: Buffer[] = [];
  let missingBytes = headerBytes;
  from.once("end", () => from.destroy());
  from.on("data", (part: Buffer) => {
    parts.push(part);
    missingBytes -= part.length;
    if (missingBytes > 0 || from.destroyed) return;
    let rest = parts.length === 1 ? part : Buffer.concat(parts);
    for (;;) {
      const length = rest.length < headerBytes ? headerBytes : lengthOf(rest);
      missingBytes = length - rest.length;
      if (missingBytes > 0) break;
      if (length === 0 || !onMessage(rest.subarray(0, length))) return void from.destroy();
      rest = rest.subarray(length);
    }
    parts = rest.length === 0 ? [] : [rest];
  });
  from.resume();
}
