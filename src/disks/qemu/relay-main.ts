/**
 * Entry point of the relay of one guest: `relay-main.ts VM_DIRECTORY SETTINGS`. It prints one line when it is
 * ready, outlives the daemon, and ends with the guest's QEMU.
 *
 *   QEMU ─► socket ─► relay ═══ TLS ═══► qemu-nbd on the other node ─► the copy
 *
 * It runs in the jail, and sees no file of the VM. The directory only identifies it in `ps`.
 */
import { readSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { systemCodeOf } from "#base/system-error.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";
import { parseProcessStat } from "#process/identity.ts";
import { createLineSplitter } from "#process/line-splitter.ts";
import { createRelayDisk, type RelayDisk } from "./relay-disk.ts";
import { DESCRIPTORS, type RelayCommand, type RelaySettings } from "./relay-protocol.ts";
import { connectSecurely, NBD_GREETING, nbdOption, readExactly, type Ticket } from "./secure-nbd.ts";

interface Disk {
  readonly relay: RelayDisk;
  readonly sizeBytes: number;
}

/** The relay reports this about one copy. */
interface Target {
  problem: string;
  readonly waits: { startTimeMs: number; timeMs: number }[];
  readonly connecting: Set<Disk>;
}

const OPTION = { exportName: 1, go: 7 };
const OPTION_REPLY = { magic: 0x3e889045565a9n, ack: 1, info: 3, unsupported: 2 ** 31 + 1 };
/** It has flags, and accepts trim and zeros. It needs no flush, because the server syncs each request. */
const EXPORT_FLAGS = 0b110_0001;
const MAXIMUM_OPTION_BYTES = 4096;
/** A guest has at most nine disks, and QEMU may connect again before a connection has ended. */
const MAXIMUM_CONNECTIONS = 24;
const REPORTED_WAIT_MS = 100;
const MAXIMUM_WAITS = 64;
const WATCH_INTERVAL_MS = 500;
const HANDSHAKE_TIMEOUT_MS = 10_000;

const [, settingsText = ""] = process.argv.slice(2);
const targets = new Map<number, Target>();
const relayOptions = {
  clock: { monotonicMs: () => performance.now() },
  onProblem: (epoch: number, text: string) => void (targetOf(epoch).problem = text),
  onConfirmed(epoch: number, waitedMs: number): void {
    targetOf(epoch).problem = "";
    if (waitedMs < REPORTED_WAIT_MS) return;
    const wait = { startTimeMs: Math.round(Date.now() - waitedMs), timeMs: Date.now() };
    const { waits } = targetOf(epoch);
    const last = waits.at(-1);
    // Without a daemon, the last one grows.
    const isSame = last !== undefined && (wait.startTimeMs <= last.timeMs || waits.length === MAXIMUM_WAITS);
    if (isSame) last.timeMs = wait.timeMs;
    else waits.push(wait);
  },
};
const disks = new Map<string, Disk>();

function configure(settings: RelaySettings): void {
  const sizes = new Map(settings.disks.map(({ name, sizeBytes }) => [name, sizeBytes]));
  for (const [name, { relay, sizeBytes }] of disks) {
    if (sizes.get(name) === sizeBytes) continue;
    relay.release();
    disks.delete(name);
  }
  for (const [name, sizeBytes] of sizes) {
    disks.getOrInsertComputed(name, () => ({ relay: createRelayDisk(relayOptions), sizeBytes }));
  }
}

function targetOf(epoch: number): Target {
  return targets.getOrInsertComputed(epoch, () => ({ problem: "", waits: [], connecting: new Set() }));
}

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
    const disk = option === OPTION.go ? disks.get(data.toString("utf8", 4, 4 + data.readUInt32BE())) : undefined;
    if (disk === undefined) {
      socket.write(optionReply(option, OPTION_REPLY.unsupported));
      continue;
    }
    const info = Buffer.alloc(12);
    info.writeBigUInt64BE(BigInt(disk.sizeBytes), 2);
    info.writeUInt16BE(EXPORT_FLAGS, 10);
    socket.write(Buffer.concat([optionReply(option, OPTION_REPLY.info, info), optionReply(option, OPTION_REPLY.ack)]));
    return disk.relay.serve(socket);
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

async function connect(epoch: number, disk: Disk, ticket: Ticket): Promise<void> {
  const target = targetOf(epoch);
  target.connecting.add(disk);
  let server: Socket | undefined;
  try {
    server = await connectSecurely(ticket);
    server.setTimeout(HANDSHAKE_TIMEOUT_MS, () => server?.destroy()).write(nbdOption(OPTION.exportName));
    const sizeBytes = Number((await readExactly(server, 10)).readBigUInt64BE());
    if (sizeBytes !== disk.sizeBytes) throw new Error("its disk has another size");
    disk.relay.connect(epoch, server.setTimeout(0));
  } catch (error) {
    server?.destroy();
    target.problem = `its TCP port ${ticket.port} cannot be used: ${error instanceof Error ? error.message : "unknown error"}`;
  } finally {
    target.connecting.delete(disk);
  }
}

function serveDaemon(socket: Socket): void {
  let unlock: (() => readonly ByteRange[]) | undefined;

  function answer(command: RelayCommand): unknown {
    const disk = "disk" in command ? disks.get(command.disk) : undefined;
    switch (command.kind) {
      case "configure":
        return configure(command.settings);
      case "targets":
        for (const { relay } of disks.values()) relay.setTargets(command.epochs);
        return undefined;
      case "status":
        return takeStatus(command.epoch);
      case "connect":
        return void (disk && connect(command.epoch, disk, command.ticket));
      case "lock":
        return void (unlock = disk?.relay.lock(command.epoch, command.range));
      case "unlock": {
        const touched = unlock?.();
        unlock = undefined;
        return touched;
      }
      case "release":
        for (const { relay } of disks.values()) relay.release();
        return undefined;
    }
  }

  const lines = createLineSplitter({
    maximumBytes: MAXIMUM_OPTION_BYTES,
    onLine: (line) => void socket.write(`${JSON.stringify(answer(JSON.parse(line) as RelayCommand) ?? null)}\n`),
  });
  socket.on("data", (chunk: Buffer) => lines.push(chunk)).once("close", () => unlock?.());
}

function takeStatus(epoch: number): unknown {
  const { problem, waits, connecting } = targetOf(epoch);
  const unconnected = [...disks].filter(([, { relay }]) => !relay.isConnected(epoch));
  return {
    waitingMs: Math.max(0, ...disks.values().map(({ relay }) => relay.waitingMs(epoch))),
    isConnected: unconnected.length === 0,
    needTickets: unconnected
      .filter(([, disk]) => !connecting.has(disk))
      .map(([name, { sizeBytes }]) => ({ name, sizeBytes })),
    problem,
    waits: waits.splice(0),
  };
}

function listen(fd: number, onConnection: (socket: Socket) => void): void {
  const server = createServer((socket) => onConnection(socket.on("error", () => undefined)));
  server.maxConnections = MAXIMUM_CONNECTIONS;
  server.listen({ fd });
}

/** The file cannot be read after its process was reaped. */
function hasHypervisor(): boolean {
  try {
    const text = Buffer.alloc(1024);
    const length = readSync(DESCRIPTORS.hypervisorStat, text, { position: 0 });
    return parseProcessStat(text.toString("utf8", 0, length))?.state !== "Z";
  } catch (error) {
    return systemCodeOf(error) !== "ESRCH";
  }
}

configure(JSON.parse(settingsText) as RelaySettings);
listen(DESCRIPTORS.control, serveDaemon);
listen(DESCRIPTORS.qemu, (socket) => {
  greetQemu(socket).catch(() => socket.destroy());
});
setInterval(() => hasHypervisor() || process.exit(0), WATCH_INTERVAL_MS);
process.stdout.on("error", () => undefined).write("ready\n");
