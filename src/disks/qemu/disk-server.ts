/**
 * Runs qemu-nbd for one disk, confined like the VM's QEMU. It has no network of its own, only the socket that it inherits,
 * and ends when its last client has left.
 */
import { getDiffieHellman, randomBytes } from "node:crypto";
import { once } from "node:events";
import { chmod, chown, mkdir, open, readdir, writeFile } from "node:fs/promises";
import { createServer, type Server } from "node:net";
import { join } from "node:path";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { KEEP_ALIVE } from "#base/keep-alive.ts";
import { systemCodeOf, unlessMissing } from "#base/system-error.ts";
import type { DiskBase } from "#model/image/image.ts";
import { ALLOCATION, connectNbd, type NbdClient } from "#nbd/nbd-client.ts";
import { descriptorOf, listenInChild, tuneListener } from "#process/child-listener.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { isAlive } from "#process/identity.ts";
import { endKeptProcess, findKeptProcess, type KeptCommand, startKeptProcess } from "#process/keeper/kept-process.ts";
import { spawnProcess } from "#process/spawn.ts";
import type { VmFiles } from "./confined-qemu-img.ts";
import { diskFileName } from "./vm-disks.ts";
import { baseNode } from "#runtime/qemu/plan/base-node.ts";
import { diskTables } from "#runtime/qemu/plan/disk-arguments.ts";
import { connectSecurely, KEY_IDENTITY } from "./secure-nbd.ts";
import { LEASE_SERVER } from "../protocol/copy-session.ts";
import type { DiskServers, ServerAddress } from "../ports.ts";

export interface ServedDisk {
  readonly name: string;
  /** The image below an overlay. */
  readonly base: DiskBase | undefined;
}

/** The servers of copies listen on these ports. Each server has a port of its own. */
export interface CopyPorts {
  readonly host: string;
  readonly first: number;
  readonly count: number;
}

const serverSchema = z.object({ port: z.int(), key: z.string() });

/** The listener is the first one, as with systemd's socket activation. */
const BASE_DESCRIPTOR = 4;
const ACTIVATE = 'LISTEN_FDS=1 LISTEN_PID=$$ exec "$@"';
const RECORD_NAME = /^server-(.+)\.json$/;
/** The relay, this node's daemon, and two that have not ended yet. */
const MAXIMUM_CLIENTS = 4;
const NO_DISK = { driver: "raw", file: { driver: "null-co" } };

/** @param baseOf returns the image below a disk */
export function createDiskServers(
  files: VmFiles,
  ports: CopyPorts,
  baseOf: (disk: string) => ServedDisk["base"],
): DiskServers {
  const host = { "0.0.0.0": "127.0.0.1", "::": "::1" }[ports.host] ?? ports.host;
  return {
    async list() {
      const names = (await unlessMissing(readdir(files.directory.root))) ?? [];
      return names.flatMap((name) => RECORD_NAME.exec(name)?.[1] ?? []);
    },
    start: (name) => startDiskServer(files, { name, base: baseOf(name) }, ports),
    find(disk) {
      const found = findKeptProcess(recordPathOf(files, disk), serverSchema);
      return found !== undefined && isAlive(found.identity) ? found.note : undefined;
    },
    connect: async (server) =>
      connectNbd(await connectSecurely({ ...server, host }), "", [ALLOCATION], { isGreeted: true }),
    async end(disk) {
      const left = await endKeptProcess(recordPathOf(files, disk), { graceMs: 0, waitsForThreads: true });
      if (left === undefined) return;
      throw new BlixardError("HYPERVISOR_UNRESPONSIVE", `process ${left.pid} writes to a copy, and does not end`);
    },
  };
}

/** It accepts writes from those who have the key, and syncs each one, because QEMU does not pass on when the guest does. */
async function startDiskServer(files: VmFiles, disk: ServedDisk, ports: CopyPorts): Promise<ServerAddress> {
  const key = randomBytes(32).toString("hex");
  const keyFolder = await writeKey(files, disk.name, key);
  await using base = disk.base && (await open(disk.base.path, "r"));
  const tls = [
    `--object=tls-creds-psk,id=tls,endpoint=server,dir=${keyFolder.replaceAll(",", ",,")}`,
    "--tls-creds=tls",
  ];
  const options = [...tls, "--cache=writethrough", "--discard=unmap", `--shared=${MAXIMUM_CLIENTS}`];
  const command = planServer(files, disk, options, { keyFolder });
  const { listener, port } = await listenOnFreePort(ports);
  const extra = [descriptorOf(listener), ...(base ? [base.fd] : [])];
  const starting = startKeptProcess(recordPathOf(files, disk.name), { ...command, extra }, { port, key });
  listener.close();
  await starting;
  return { port, key };
}

function recordPathOf({ directory }: VmFiles, disk: string): string {
  return join(directory.root, `server-${disk}.json`);
}

/** Implements `SourceDisk.open`. A guest may use the disk while a snapshot is read, because its data never changes. */
export async function openUnchanging(files: VmFiles, disk: ServedDisk, tag: string | undefined): Promise<NbdClient> {
  await using base = disk.base && (await open(disk.base.path, "r"));
  const options = ["--read-only", ...(tag === undefined ? [] : [`--load-snapshot=snapshot.name=${tag}`])];
  const command = planServer(files, disk, options, { isShared: true });
  const { started, listener } = listenInChild(files.directory.root, "snapshot.sock", (descriptor) =>
    spawnProcess({
      ...command,
      extra: [descriptor, ...(base ? [base.fd] : [])],
      detached: true,
      parentDeathSignal: "KILL",
    }),
  );
  try {
    const child = await started;
    const connection = await listener.connect();
    if (connection === undefined) throw new BlixardError("TOOL_FAILED", "qemu-nbd has ended");
    connection.once("close", () => child.kill("SIGKILL"));
    return await connectNbd(connection, "", [ALLOCATION]);
  } finally {
    listener.close();
  }
}

function planServer(
  { vmId, directory, host: { confinement, tools } }: VmFiles,
  { name, base }: ServedDisk,
  options: readonly string[],
  { keyFolder, isShared = false }: { readonly keyFolder?: string; readonly isShared?: boolean },
): KeptCommand {
  const program = findTool("qemu-nbd", tools);
  const file = { driver: "file", filename: diskFileName(name) };
  const more = isShared ? { "force-share": true } : {};
  // Never open the backing file that the header of the disk names.
  const backing = base ? baseNode(base, `/proc/self/fd/${BASE_DESCRIPTOR}`) : null;
  const node = { driver: "qcow2", file, backing, ...diskTables, ...more };
  const reads = [...(keyFolder === undefined ? [] : [keyFolder]), ...(base?.layerPaths ?? [])];
  const isLease = name === LEASE_SERVER;
  const jailed = confinement.confine(vmId, findTool("sh", tools), {
    // A late answer of the lease server freezes a guest, so it keeps the node's priority.
    ...(isLease ? { niceness: undefined } : { folder: directory.guest }),
    reads,
    starts: [program],
  });
  // The description shows in `ps` which VM the server belongs to.
  const description = `--description=${directory.root}`;
  return {
    ...jailed,
    args: ["-c", ACTIVATE, "sh", program, description, ...options, `json:${JSON.stringify(isLease ? NO_DISK : node)}`],
    environment: toolEnvironment(program, tools),
    stderr: "ignore",
  };
}

/** @returns its directory */
async function writeKey({ vmId, directory, host }: VmFiles, disk: string, key: string): Promise<string> {
  const folder = join(directory.root, `key-${disk}`);
  const user = host.confinement.userOf(vmId);
  await mkdir(folder, { recursive: true });
  await chmod(folder, 0o711);
  const contents = { "keys.psk": `${KEY_IDENTITY}:${key}\n`, "dh-params.pem": diffieHellmanParameters() };
  for (const [name, text] of Object.entries(contents)) {
    await writeFile(join(folder, name), text, { mode: 0o600 });
    if (user !== undefined) await chown(join(folder, name), user.uid, user.gid);
  }
  return folder;
}

/**
 * Without these, qemu-nbd searches for a prime before it answers, which can take seconds. TLS 1.3 does not use them.
 * This is group 14 of RFC 3526 in the form of PKCS #3: a sequence of the prime and the generator 2.
 */
function diffieHellmanParameters(): string {
  const encoded = Buffer.from(`308201080282010100${getDiffieHellman("modp14").getPrime("hex")}020102`, "hex");
  const lines = encoded.toString("base64").replaceAll(/.{1,64}/g, "$&\n");
  return `-----BEGIN DH PARAMETERS-----\n${lines}-----END DH PARAMETERS-----\n`;
}

async function listenOnFreePort({ host, first, count }: CopyPorts): Promise<{ listener: Server; port: number }> {
  for (let port = first; port < first + count; port++) {
    const listener = createServer((socket) => socket.destroy());
    try {
      await once(listener.listen({ host, port }), "listening");
      tuneListener(listener, KEEP_ALIVE);
      return { listener, port };
    } catch (error) {
      listener.close();
      if (systemCodeOf(error) !== "EADDRINUSE") throw error;
    }
  }
  throw new BlixardError("PORT_TAKEN", `all ports for copies of disks are taken: ${first} to ${first + count - 1}`, {
    hint: "Choose other ports with runtime.first_copy_port.",
  });
}
