/**
 * Carries QEMU's writes to the copy of one disk. To QEMU, it is an NBD server that never fails.
 *
 * QEMU completes a write of the guest even if the copy refuses it (`findings/qemu-mirror-loses-confirmed-writes.sh`). So
 * only a success is passed on. After a refusal or a broken connection, the request waits here, and is sent again to the
 * next server. Source of the format: `doc/proto.md` of the NBD project.
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";

export interface RelayDisk {
  /** After the handshake. The previous connection of QEMU ends, and with it that to the server. */
  serve(qemu: Duplex): void;
  /** After the handshake. Sends everything that waits. */
  connect(server: Duplex): void;
  readonly isConnected: boolean;
  /** For how long the oldest request has been waiting. 0: none waits. */
  readonly waitingMs: number;
  /** Keeps new writes to this range back. The function sends them, and returns all writes that were under way meanwhile. */
  lock(range: ByteRange): () => readonly ByteRange[];
  /** The copy has ended. From now on, every request succeeds without it. */
  release(): void;
}

export interface RelayDiskOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  /** A request is confirmed. */
  readonly onConfirmed: (waitedMs: number) => void;
  readonly onProblem: (problem: string) => void;
}

interface Request extends ByteRange {
  readonly message: Buffer;
  readonly sinceMs: number;
  isHeld: boolean;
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
  /** By cookie, oldest first. */
  const requests = new Map<bigint, Request>();
  let qemu: Duplex | undefined;
  let server: Duplex | undefined;
  let lock: { readonly range: ByteRange; touched: ByteRange[] } | undefined;
  let isReleased = false;

  function send({ message }: Request): void {
    server?.write(message);
  }

  function onRequest(message: Buffer): boolean {
    const cookie = message.readBigUInt64BE(8);
    if (requests.size >= MAXIMUM_REQUESTS || requests.has(cookie)) return false;
    if (isReleased) return (confirm(cookie), true);
    // The server syncs writes by itself, but would keep a trim in its memory.
    if (message.readUInt16BE(6) === COMMAND.trim) message.writeUInt16BE(FORCE_UNIT_ACCESS, 4);
    const [offset, length] = [Number(message.readBigUInt64BE(16)), message.readUInt32BE(24)];
    const request = { offset, length, message, sinceMs: clock.monotonicMs(), isHeld: false };
    requests.set(cookie, request);
    request.isHeld = touchesLock(request);
    if (!request.isHeld) send(request);
    return true;
  }

  function touchesLock({ offset, length }: ByteRange): boolean {
    if (lock === undefined) return false;
    if (offset >= lock.range.offset + lock.range.length || offset + length <= lock.range.offset) return false;
    if (lock.touched.push({ offset, length }) > MAXIMUM_TOUCHED) lock.touched = [lock.range];
    return true;
  }

  function onReply(reply: Buffer): boolean {
    const [error, cookie] = [reply.readUInt32BE(4), reply.readBigUInt64BE(8)];
    const request = requests.get(cookie);
    if (error !== 0) onProblem(error === NO_SPACE ? "its disk is full" : `it refuses writes with error ${error}`);
    if (error !== 0 || request?.isHeld !== false) return false;
    requests.delete(cookie);
    qemu?.write(reply);
    onConfirmed(clock.monotonicMs() - request.sinceMs);
    return true;
  }

  function confirm(cookie: bigint): void {
    const reply = Buffer.alloc(REPLY.bytes);
    reply.writeUInt32BE(REPLY.magic);
    reply.writeBigUInt64BE(cookie, 8);
    qemu?.write(reply);
  }

  function disconnect(): void {
    server?.destroy();
    server = undefined;
  }

  function forgetQemu(): void {
    qemu?.destroy();
    qemu = undefined;
    // QEMU repeats them with other cookies. The old ones must not be written after newer data.
    if (requests.size > 0) disconnect();
    requests.clear();
  }

  return {
    serve(next) {
      forgetQemu();
      qemu = next;
      next.once("close", () => qemu === next && forgetQemu());
      readMessages(next, REQUEST.bytes, lengthOfRequest, onRequest);
    },
    connect(next) {
      disconnect();
      if (isReleased || next.destroyed) return void next.destroy();
      server = next;
      next.once("close", () => server === next && disconnect());
      readMessages(next, REPLY.bytes, (reply) => (reply.readUInt32BE() === REPLY.magic ? REPLY.bytes : 0), onReply);
      for (const request of requests.values()) if (!request.isHeld) send(request);
    },
    get isConnected() {
      return server !== undefined;
    },
    get waitingMs() {
      const oldest = requests.values().next().value;
      return oldest === undefined ? 0 : clock.monotonicMs() - oldest.sinceMs;
    },
    lock(range) {
      const own = (lock = { range, touched: [] as ByteRange[] });
      for (const request of requests.values()) touchesLock(request);
      return () => {
        lock = undefined;
        for (const request of requests.values().filter(({ isHeld }) => isHeld)) {
          request.isHeld = false;
          send(request);
        }
        return own.touched;
      };
    },
    release() {
      isReleased = true;
      disconnect();
      for (const cookie of requests.keys()) confirm(cookie);
      requests.clear();
    },
  };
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
