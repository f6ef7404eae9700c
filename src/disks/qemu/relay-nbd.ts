/**
 * Connects one disk of a relay to QEMU and to qemu-nbd, after their handshakes. To QEMU, it is an NBD server that never
 * fails. Source of the format: `doc/proto.md` of the NBD project.
 */
import type { Duplex } from "node:stream";
import type { ActivityLog } from "../protocol/activity-log.ts";
import type { GuestWrite, RelayDisk } from "../protocol/relay-disk.ts";
import type { ProbeConnection, ProbeListener } from "../protocol/relay-lease.ts";

export interface NbdWrite extends GuestWrite {
  /** The server gets QEMU's request as it is. */
  readonly message: Buffer;
}

const REQUEST = { magic: 0x25609513, bytes: 28 };
const REPLY = { magic: 0x67446698, bytes: 16 };
const COMMAND = { write: 1, trim: 4, writeZeros: 6 };
const FLUSH = 3;
const COMMANDS: ReadonlySet<number> = new Set(Object.values(COMMAND));
const FORCE_UNIT_ACCESS = 1;
const NO_SPACE = 28;
/** This is QEMU's own limit. A guest may have taken it over. */
const MAXIMUM_WRITE_BYTES = 2 ** 25;
/** This one, too. */
const MAXIMUM_ANNOUNCEMENTS = 16;

const qemuConnections = new WeakMap<RelayDisk<NbdWrite>, Duplex>();

/** It ends QEMU's previous connection for this disk. */
export function serveQemu(disk: RelayDisk<NbdWrite>, qemu: Duplex): void {
  qemuConnections.get(disk)?.destroy();
  qemuConnections.set(disk, qemu);
  disk.forgetWrites();
  qemu.once("close", () => qemuConnections.get(disk) === qemu && disk.forgetWrites());
  readMessages(qemu, REQUEST.bytes, lengthOfRequest, (message) => {
    const id = message.readBigUInt64BE(8);
    // The server syncs writes by itself, but would keep a trim in its memory.
    if (message.readUInt16BE(6) === COMMAND.trim) message.writeUInt16BE(FORCE_UNIT_ACCESS, 4);
    const offset = Number(message.readBigUInt64BE(16));
    const length = message.readUInt32BE(24);
    if (!disk.submit({ id, offset, length, message, succeed: () => qemu.write(successOf(id)) })) qemu.destroy();
  });
}

/** QEMU announces a write by sending the old content of its regions. */
export function serveLog(log: ActivityLog, sizeBytes: number, qemu: Duplex): void {
  let open = 0;
  readMessages(qemu, REQUEST.bytes, lengthOfRequest, (message) => {
    const id = message.readBigUInt64BE(8);
    const range = { offset: Number(message.readBigUInt64BE(16)), length: message.readUInt32BE(24) };
    if (++open > MAXIMUM_ANNOUNCEMENTS || range.offset + range.length > sizeBytes) return void qemu.destroy();
    const confirm = (): boolean => (open--, qemu.write(successOf(id)));
    log.announce(range).then(confirm, () => qemu.destroy());
  });
}

export function connectServer(disk: RelayDisk<NbdWrite>, epoch: number, server: Duplex): void {
  if (server.destroyed) return;
  const listener = disk.connect(epoch, { send: ({ message }) => server.write(message), close: () => server.destroy() });
  server.once("close", () => listener.onFailed());
  readMessages(server, REPLY.bytes, lengthOfReply, (reply) => {
    const error = reply.readUInt32BE(4);
    if (error === 0) listener.onConfirmed(reply.readBigUInt64BE(8));
    else listener.onFailed(error === NO_SPACE ? "full" : "failing");
  });
}

/** A probe is a flush, which has nothing to do on a server without a disk. */
export function connectLeaseServer(server: Duplex, listener: ProbeListener): ProbeConnection {
  if (server.destroyed) throw new Error("the connection was closed");
  const probe = Buffer.alloc(REQUEST.bytes);
  probe.writeUInt32BE(REQUEST.magic);
  probe.writeUInt16BE(FLUSH, 6);
  server.once("close", () => listener.onClosed());
  readMessages(server, REPLY.bytes, lengthOfReply, () => listener.onAnswer());
  return { send: () => server.write(probe), close: () => server.destroy() };
}

function successOf(id: bigint): Buffer {
  const reply = Buffer.alloc(REPLY.bytes);
  reply.writeUInt32BE(REPLY.magic);
  reply.writeBigUInt64BE(id, 8);
  return reply;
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

/** @param lengthOf of the whole message. 0 ends the connection */
function readMessages(
  from: Duplex,
  headerBytes: number,
  lengthOf: (header: Buffer) => number,
  onMessage: (message: Buffer) => void,
): void {
  let parts: Buffer[] = [];
  let missingBytes = headerBytes;
  from.once("end", () => from.destroy());
  from.on("data", (part: Buffer) => {
    parts.push(part);
    missingBytes -= part.length;
    if (missingBytes > 0) return;
    let rest = parts.length === 1 ? part : Buffer.concat(parts);
    while (!from.destroyed) {
      const length = rest.length < headerBytes ? headerBytes : lengthOf(rest);
      missingBytes = length - rest.length;
      if (missingBytes > 0) break;
      if (length === 0) return void from.destroy();
      onMessage(rest.subarray(0, length));
      rest = rest.subarray(length);
    }
    parts = rest.length === 0 ? [] : [rest];
  });
  from.resume();
}
