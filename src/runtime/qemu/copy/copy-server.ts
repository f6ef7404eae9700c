/**
 * Copies of disks whose guest runs on another host (`mirror-disks.ts` is the other half). The guest's writes go to one
 * process for each disk (`disk-server.ts`), which outlives this daemon. Each connection of the other host's relay gets a
 * new process, and the previous one ends first, so no late write can follow a newer one. All else arrives as requests
 * (`copy-session.ts`).
 */
import { mkdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { type Duplex, duplexPair } from "node:stream";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { ALLOCATION, connectNbd, type NbdClient } from "#nbd/nbd-client.ts";
import { replaceDurableFile, replaceVolatileFile } from "#process/durable-file.ts";
import { findTool } from "#process/find-tool.ts";
import { isAlive } from "#process/identity.ts";
import { endProcess } from "#process/kill-ladder.ts";
import type { CopyRequest } from "../../runtime.ts";
import { createVmQueues } from "../../vm-queues.ts";
import { checkCopy, checkTables, forgetSizes, recordCopy } from "../disks/check-copy.ts";
import { qemuImgOnDisk, inspectDisk, type VmFiles } from "../disks/confined-qemu-img.ts";
import { descriptionOf, writeVmDescription } from "../disks/vm-description.ts";
import { ensureDisks, exists, withStorageErrors } from "../disks/vm-disks.ts";
import { vmDirectoryOf } from "../host/vm-directory.ts";
import { hashBlocks, markWindows } from "./compare-disks.ts";
import { serveCopySession, type SessionAnswer, type SessionRequest } from "./copy-session.ts";
import { type CopyPorts, type DiskServer, type ServedDisk, serverSchema, startDiskServer } from "./disk-server.ts";
import { connectSecurely } from "./secure-nbd.ts";
import { seedCopy } from "./seed-copy.ts";

export interface CopyServer {
  /** As `Runtime.keepCopy`. */
  keep(request: CopyRequest, signal: AbortSignal): Promise<void>;
  /** As `Runtime.openCopy`. */
  open(vmId: string): Promise<Duplex>;
  /** As `Runtime.checkCopy`. */
  check(vmId: string, when: "idle" | "start", onlyDisk?: string): Promise<string | undefined>;
  /** Nobody writes to the copy any more. Its disks remain. */
  end(vmId: string): Promise<void>;
  /** As `Runtime.closeCopy`. */
  close(vmId: string): Promise<void>;
  /** Ends the sessions. The guests' writes continue. */
  stop(): void;
}

interface KeptCopy {
  readonly epoch: number;
  readonly files: VmFiles;
  readonly ports: CopyPorts;
  readonly disks: readonly ServedDisk[];
  readonly servers: Servers;
  /** This daemon's connections to the servers, while there is a session. */
  readonly clients: Map<string, NbdClient>;
  readonly sessions: Set<Duplex>;
  /** The last session that has changed something. Earlier ones are late, and are refused. */
  changingSession: number;
}

/** By the name of the disk. */
type Servers = Map<string, DiskServer>;

const SERVERS_FILE = "copy-servers.json";
const CHANGES: ReadonlySet<SessionRequest["kind"]> = new Set(["reset", "resize", "snapshot", "record", "write"]);
const SNAPSHOT_OPTIONS = { take: "-c", restore: "-a", discard: "-d" } as const;

export function createCopyServer(vmsDir: string, host: VmFiles["host"], ports: CopyPorts): CopyServer {
  const copies = new Map<string, KeptCopy>();
  const inOrder = createVmQueues();
  const filesOf = (vmId: string): VmFiles => ({ vmId, directory: vmDirectoryOf(vmsDir, vmId), host });
  let sessionCount = 0;

  function forget(vmId: string): KeptCopy | undefined {
    const copy = copies.get(vmId);
    copies.delete(vmId);
    for (const session of copy?.sessions ?? []) session.destroy();
    if (copy !== undefined) closeClients(copy);
    return copy;
  }

  async function end(vmId: string): Promise<void> {
    const known = forget(vmId)?.servers;
    await inOrder(vmId, async () => {
      const servers = known ?? (await readServers(filesOf(vmId)));
      await Promise.all([...servers.values()].map(endServer));
    });
  }

  return {
    async keep(request, signal) {
      const { vmId, epoch } = request;
      if (copies.get(vmId)?.epoch === epoch) return;
      if (copies.has(vmId)) await end(vmId);
      const files = filesOf(vmId);
      await inOrder(vmId, async () => {
        const disks = await prepareFiles(files, request, signal);
        // The servers of an earlier daemon continue.
        const state = { servers: await readServers(files), clients: new Map(), sessions: new Set<Duplex>() };
        signal.throwIfAborted();
        copies.set(vmId, { epoch, files, ports, disks, ...state, changingSession: 0 });
      });
    },
    async open(vmId) {
      const copy = copies.get(vmId);
      if (copy === undefined) throw new BlixardError("VM_NOT_ON_NODE", `there is no copy of VM ${vmId} here`);
      const [far, near] = duplexPair();
      const session = ++sessionCount;
      copy.sessions.add(near);
      far.on("error", () => undefined).once("close", () => near.destroy());
      near.once("close", () => {
        far.destroy();
        copy.sessions.delete(near);
        if (copy.sessions.size === 0) closeClients(copy);
      });
      serveCopySession(near, (epoch, request, data) =>
        inOrder(vmId, async () => {
          const isLate = CHANGES.has(request.kind) && session < copy.changingSession;
          if (copies.get(vmId) !== copy || epoch !== copy.epoch || isLate || near.destroyed) {
            throw new BlixardError("VM_NOT_ON_NODE", `the request is for another copy of VM ${vmId}, or is late`);
          }
          if (CHANGES.has(request.kind)) copy.changingSession = session;
          return answer(copy, request, data).finally(() => copy.sessions.size === 0 && closeClients(copy));
        }),
      ).catch(() => near.destroy());
      return far;
    },
    async check(vmId, when, onlyDisk) {
      const files = filesOf(vmId);
      // A request may be about to make a file smaller.
      const damage = await inOrder(vmId, () => checkCopy(files.directory, onlyDisk));
      if (damage === undefined && when === "idle") return undefined;
      await end(vmId);
      return damage ?? checkTables(files, onlyDisk);
    },
    end,
    async close(vmId) {
      await end(vmId);
      // A guest may get other files, which is no damage if these disks are a copy again later.
      await rm(filesOf(vmId).directory.copyFiles, { force: true });
    },
    stop() {
      for (const vmId of copies.keys()) forget(vmId);
    },
  };
}

async function prepareFiles(files: VmFiles, request: CopyRequest, signal: AbortSignal): Promise<readonly ServedDisk[]> {
  const { vmId, directory, host } = files;
  const { image, spec, hasDisks } = request;
  await withStorageErrors(async () => {
    await mkdir(directory.root, { recursive: true, mode: 0o700 });
    // The saved memory of a template does not match these disks, so the VM boots from them.
    await replaceDurableFile(directory.continued, "");
    // The VM may get more disks before it starts here.
    await writeVmDescription(directory.copyDescription, descriptionOf(request));
    // The guest has run on these disks, or was about to. They are only a copy now.
    await rm(directory.description, { force: true });
  });
  if (!hasDisks) await seedCopy(files, request, signal);
  const disks = await ensureDisks({
    dir: directory.guest,
    image,
    rootSizeBytes: spec.diskSizeBytes,
    isRootPersistent: true,
    disks: spec.disks,
    areMade: hasDisks,
    user: host.confinement.userOf(vmId),
    findQemuImg: () => findTool("qemu-img", host.tools),
    signal,
  });
  const names = disks.map(({ fileName }) => fileName);
  await withStorageErrors(() => recordCopy(directory, names));
  const base = (await exists(directory.base)) ? ({ path: directory.base, format: "raw" } as const) : image.disk;
  return disks.map((disk) => ({ name: disk.name, base: disk.base && base }));
}

async function answer(copy: KeptCopy, request: SessionRequest, data: Buffer): Promise<SessionAnswer | void> {
  const { files } = copy;
  switch (request.kind) {
    case "reset": {
      await endServers(copy);
      const inspect = async ({ name }: ServedDisk) => ({ name, ...(await inspectDisk(files, name)) });
      return { disks: await Promise.all(copy.disks.map(inspect)) };
    }
    case "resize":
      return whileAtRest(copy, () =>
        qemuImgOnDisk(files, ["resize", "-q", "--shrink"], diskOf(copy, request.disk).name, [
          String(request.sizeBytes),
        ]),
      );
    case "snapshot": {
      const { action, tag } = request;
      const change = async (name: string): Promise<void> => {
        if (action === "discard" && !(await inspectDisk(files, name)).tags.includes(tag)) return;
        await qemuImgOnDisk(files, ["snapshot", SNAPSHOT_OPTIONS[action], tag], name);
      };
      return whileAtRest(copy, () => Promise.all(request.disks.map((name) => change(diskOf(copy, name).name))));
    }
    case "record":
      return replaceDurableFile(files.directory.snapshots, data.toString());
    case "ticket": {
      const { port, key } = await replaceServer(copy, request.disk);
      return { ticket: { port, key } };
    }
    case "windows":
      return { data: await markWindows(await clientOf(copy, request.disk)) };
    case "hash": {
      const client = await clientOf(copy, request.disk);
      return { data: hashBlocks(await client.read(request.offset, request.length), request.blockBytes) };
    }
    case "write": {
      const client = await clientOf(copy, request.disk);
      let end = 0;
      const writes = request.ranges.map(({ offset, length, isZero }) =>
        isZero ? client.writeZeros(offset, length) : client.write(offset, data.subarray(end, (end += length))),
      );
      await Promise.all(writes);
    }
  }
}

/** qemu-img needs the files for itself, and may make them smaller. */
async function whileAtRest(copy: KeptCopy, work: () => Promise<unknown>): Promise<void> {
  await endServers(copy);
  const damage = await checkCopy(copy.files.directory);
  if (damage !== undefined) throw new BlixardError("DISK_MISSING", damage);
  await forgetSizes(copy.files.directory);
  await work();
}

function diskOf({ disks }: KeptCopy, name: string): ServedDisk {
  const disk = disks.find((each) => each.name === name);
  if (disk === undefined) throw new BlixardError("DISK_MISSING", `the copy has no disk ${name}`);
  return disk;
}

async function clientOf(copy: KeptCopy, name: string): Promise<NbdClient> {
  const running = copy.servers.get(name);
  const server = running !== undefined && isAlive(running.identity) ? running : await replaceServer(copy, name);
  const host = { "0.0.0.0": "127.0.0.1", "::": "::1" }[copy.ports.host] ?? copy.ports.host;
  const client =
    copy.clients.get(name) ??
    (await connectNbd(await connectSecurely({ ...server, host }), "", [ALLOCATION], { isGreeted: true }));
  copy.clients.set(name, client);
  return client;
}

async function replaceServer(copy: KeptCopy, name: string): Promise<DiskServer> {
  const { files, servers, ports } = copy;
  const disk = diskOf(copy, name);
  await endServers(copy, [name]);
  return startDiskServer(files, disk, ports, (server) => {
    servers.set(name, server);
    return replaceVolatileFile(join(files.directory.root, SERVERS_FILE), JSON.stringify(Object.fromEntries(servers)));
  });
}

async function endServers(copy: KeptCopy, names: readonly string[] = [...copy.servers.keys()]): Promise<void> {
  closeClients(copy, names);
  await Promise.all(names.flatMap((name) => copy.servers.get(name) ?? []).map(endServer));
}

async function endServer({ identity }: DiskServer): Promise<void> {
  if ((await endProcess(identity, { graceMs: 0, waitsForThreads: true })) !== "still_there") return;
  throw new BlixardError("HYPERVISOR_UNRESPONSIVE", `process ${identity.pid} writes to a copy, and does not end`);
}

function closeClients({ clients }: KeptCopy, names: readonly string[] = [...clients.keys()]): void {
  for (const name of names) {
    clients.get(name)?.[Symbol.dispose]();
    clients.delete(name);
  }
}

async function readServers({ directory }: VmFiles): Promise<Servers> {
  const text = await readFile(join(directory.root, SERVERS_FILE), "utf8").catch(() => "");
  return new Map(Object.entries(matchJson(z.record(z.string(), serverSchema), text) ?? {}));
}
