/**
 * Entry point of the relay of one guest: `relay-main.ts VM_DIRECTORY SETTINGS`. It prints one line when it is ready,
 * outlives the daemon, and ends with the guest's QEMU.
 *
 *   QEMU ─► socket ─► relay ═══ TLS ═══► qemu-nbd on the other node ─► the copy
 *
 * It runs in the jail, and has no file of the VM but its activity log. The directory only identifies it in `ps`.
 */
import { readSync, writeSync } from "node:fs";
import { connect, createServer, Socket } from "node:net";
import { basename } from "node:path";
import { onFailedAssertion } from "#base/assert.ts";
import { systemCodeOf } from "#base/system-error.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";
import { parseProcessStat } from "#process/identity.ts";
import { createLineSplitter } from "#process/line-splitter.ts";
import type { RelaySettings, ServerTicket } from "../ports.ts";
import { createRelay } from "../protocol/relay.ts";
import { PROBE_INTERVAL_MS } from "../rules/copy-lease.ts";
import { parseWriteCount } from "./drive-statistics.ts";
import { connectLeaseServer, connectServer, type NbdWrite, serveLog, serveQemu } from "./relay-nbd.ts";
import { DESCRIPTORS, LOG_EXPORT_SUFFIX, type RelayCommand } from "./relay-protocol.ts";
import { connectSecurely, NBD_GREETING, nbdOption, readExactly } from "./secure-nbd.ts";
import { openLogStorage, probeLogFile } from "./log-file.ts";

const OPTION = { exportName: 1, go: 7 };
const OPTION_REPLY = { magic: 0x3e889045565a9n, ack: 1, info: 3, unsupported: 2 ** 31 + 1 };
/** It has flags, and accepts trim and zeros. It needs no flush, because the server syncs each request. */
const EXPORT_FLAGS = 0b110_0001;
const MAXIMUM_OPTION_BYTES = 4096;
/** Each of at most nine disks has two, and QEMU may connect again before a connection has ended. */
const MAXIMUM_CONNECTIONS = 48;
const HANDSHAKE_TIMEOUT_MS = 10_000;
const KNOCK_TIMEOUT_MS = 2_000;
const STDERR = 2;

// A relay that has ended confirms no write and renews no lease. A handler that caught the error could go on doing both.
onFailedAssertion(({ message }) => {
  try {
    writeSync(STDERR, `${message}\n`);
  } finally {
    process.exit(1);
  }
});

const [, settingsText = ""] = process.argv.slice(2);
const renewals = new Socket({ fd: DESCRIPTORS.renewals, readable: false });
renewals.on("error", () => undefined);
const relay = createRelay<NbdWrite>({
  clock: { now: Date.now, monotonicMs: () => performance.now() },
  setTimer: (delayMs, onDue) => void setTimeout(onDue, delayMs),
  dial: async (ticket, epoch, { disk, sizeBytes }) => connectServer(disk, epoch, await dial(ticket, sizeBytes)),
  openLog: (...part) => openLogStorage(DESCRIPTORS.activityLog, ...part),
  probeDrive: () => probeLogFile(DESCRIPTORS.activityLog),
  countDriveWrites,
  lease: {
    readUptimeMs: () => Number.parseFloat(readText(DESCRIPTORS.uptime)) * 1000,
    dial: async (ticket, listener) => connectLeaseServer(await dial(ticket), listener),
    knock,
    // A guardian that hangs must not fill the memory.
    renew: (deadlineMs) => !renewals.writableNeedDrain && renewals.write(`${Math.floor(deadlineMs)}\n`),
  },
});

/** The relay answers the handshake itself, so QEMU's monitor never waits for the other node. */
async function greetQemu(socket: Socket): Promise<void> {
  socket.write(NBD_GREETING);
  await readExactly(socket, 4);
  for (;;) {
    const header = await readExactly(socket, 16);
    const option = header.readUInt32BE(8);
    const length = header.readUInt32BE(12);
    if (length > MAXIMUM_OPTION_BYTES) throw new Error("an option is too long");
    const data = await readExactly(socket, length);
    const exported = option === OPTION.go ? data.toString("utf8", 4, 4 + data.readUInt32BE()) : "";
    const name = basename(exported, LOG_EXPORT_SUFFIX);
    const relayed = relay.find(name);
    if (relayed === undefined) {
      socket.write(optionReply(option, OPTION_REPLY.unsupported));
      continue;
    }
    const info = Buffer.alloc(12);
    info.writeBigUInt64BE(BigInt(relayed.sizeBytes), 2);
    info.writeUInt16BE(EXPORT_FLAGS, 10);
    socket.write(Buffer.concat([optionReply(option, OPTION_REPLY.info, info), optionReply(option, OPTION_REPLY.ack)]));
    const log = exported === name ? undefined : relay.findLog(name);
    return log === undefined ? serveQemu(relayed.disk, socket) : serveLog(log, relayed.sizeBytes, socket);
  }
}

function optionReply(option: number, type: number, data = Buffer.alloc(0)): Buffer {
  const header = Buffer.alloc(20);
  header.writeBigUInt64BE(OPTION_REPLY.magic);
  header.writeUInt32BE(option, 8);
  header.writeUInt32BE(type, 12);
  header.writeUInt32BE(data.length, 16);
  return Buffer.concat([header, data]);
}

/** @param sizeBytes the server's disk must have this size */
async function dial(ticket: ServerTicket, sizeBytes?: number): Promise<Socket> {
  const server = await connectSecurely(ticket);
  try {
    server.setTimeout(HANDSHAKE_TIMEOUT_MS, () => server.destroy()).write(nbdOption(OPTION.exportName));
    const servedBytes = Number((await readExactly(server, 10)).readBigUInt64BE());
    if (servedBytes !== (sizeBytes ?? servedBytes)) throw new Error("its disk has another size");
    return server.setTimeout(0);
  } catch (error) {
    server.destroy();
    throw error;
  }
}

function knock({ host, port }: ServerTicket, onAnswer: () => void): void {
  const socket = connect({ host, port, timeout: KNOCK_TIMEOUT_MS });
  socket.once("timeout", () => socket.destroy());
  socket.once("connect", () => (socket.resetAndDestroy(), onAnswer()));
  socket.on("error", (error) => systemCodeOf(error) === "ECONNREFUSED" && onAnswer());
}

function serveDaemon(socket: Socket): void {
  let unlock: (() => readonly ByteRange[]) | undefined;

  function answer(command: RelayCommand): unknown {
    switch (command.kind) {
      case "configure":
        return relay.configure(command.settings);
      case "targets":
        return relay.setCopies(command.epochs);
      case "status":
        return relay.status(command.epoch);
      case "begin_fill":
        return (relay.beginFill(command.epoch), true);
      case "finish_fill":
        return relay.finishFill(command.epoch);
      case "connect":
        return void relay.connect(command.epoch, command.disk, command.ticket);
      case "lock":
        return void (unlock = relay.find(command.disk)?.disk.lock(command.epoch, command.range));
      case "unlock": {
        const touched = unlock?.();
        unlock = undefined;
        return touched;
      }
      case "release":
        return relay.release();
      case "unconfirmed":
        return relay.listUnconfirmed();
      case "inspect_log":
        return relay.inspectLog();
      case "age_log":
        return relay.ageLog();
      case "trim_log":
        return relay.trimLog();
    }
  }

  let answered = Promise.resolve();
  const lines = createLineSplitter({
    maximumBytes: MAXIMUM_OPTION_BYTES,
    onLine(line) {
      const answering = answer(JSON.parse(line) as RelayCommand);
      answered = answered.then(async () => void socket.write(`${JSON.stringify((await answering) ?? null)}\n`));
    },
  });
  socket.on("data", (chunk: Buffer) => lines.push(chunk)).once("close", () => unlock?.());
}

function listen(fd: number, onConnection: (socket: Socket) => void): void {
  const server = createServer((socket) => onConnection(socket.on("error", () => undefined)));
  server.maxConnections = MAXIMUM_CONNECTIONS;
  server.listen({ fd });
}

/** The file cannot be read after its process was reaped. */
function hasHypervisor(): boolean {
  try {
    return parseProcessStat(readText(DESCRIPTORS.hypervisorStat))?.state !== "Z";
  } catch (error) {
    return systemCodeOf(error) !== "ESRCH";
  }
}

/** The file cannot be read after its device was removed. */
function countDriveWrites(): number {
  try {
    return parseWriteCount(readText(DESCRIPTORS.driveStatistics));
  } catch {
    return 0;
  }
}

function readText(descriptor: number): string {
  const text = Buffer.alloc(1024);
  return text.toString("utf8", 0, readSync(descriptor, text, { position: 0 }));
}

relay.configure(JSON.parse(settingsText) as RelaySettings);
listen(DESCRIPTORS.control, serveDaemon);
listen(DESCRIPTORS.qemu, (socket) => {
  greetQemu(socket).catch(() => socket.destroy());
});
setInterval(() => (hasHypervisor() ? relay.probe() : process.exit(0)), PROBE_INTERVAL_MS);
process.stdout.on("error", () => undefined).write("ready\n");
