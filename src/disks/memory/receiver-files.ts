/** The files and servers of a copy on a simulated host. */
import { BlixardError } from "#base/errors.ts";
import type { Daemon } from "#runtime/simulated/daemon.ts";
import { type DiskServer, findWriteError, type Host, requireUsable } from "#runtime/simulated/host-state.ts";
import type { DiskServers, ReceiverFiles, ReceiverPorts } from "../ports.ts";
import { incomingName, LEASE_SERVER } from "../protocol/copy-session.ts";
import { descriptionOf } from "../qemu/vm-description.ts";
import { noSnapshots } from "../rules/vm-snapshot.ts";
import { copiedDisksOf, guestSpecOf } from "../rules/vm-volumes.ts";
import { deviceOf, factsOf, readFile } from "./block-device.ts";
import { storageErrorOf } from "./drive.ts";
import { type DiskFile, lastDescriptionOf, ROOT, syncFile, type VmDirectory, writeFile } from "./host-files.ts";
import { changeFiles } from "./snapshots.ts";
import { ensureDisks } from "./vm-disks.ts";
import { adoptStaged } from "./volumes.ts";
import { createBaselineFiles, readBaseline } from "./baseline.ts";

export function createReceiverPorts(daemon: Daemon, vmId: string): ReceiverPorts {
  return { files: createReceiverFiles(daemon, vmId), servers: createDiskServers(daemon, vmId) };
}

function createReceiverFiles(daemon: Daemon, vmId: string): ReceiverFiles {
  const { host } = daemon;
  const { files, guests, onEvent } = host;
  const idle = (setId: string) => files.older.get(`${vmId}.older/${setId}`);
  const open = (disk: string): DiskFile => requireUsable(files.vms.get(vmId)?.files.get(disk), disk);

  /** A server holds a lock on its file. */
  function openAtRest(disk: string): DiskFile {
    if (host.diskServers.get(vmId)?.has(disk) !== true) return open(disk);
    throw new BlixardError("TOOL_FAILED", `disk ${disk} is locked by its server`);
  }

  async function remove(disk: string): Promise<void> {
    await daemon.beforeChange();
    if (files.vms.get(vmId)?.files.delete(disk) === true) onEvent({ kind: "erased", what: `vms/${vmId}/${disk}` });
  }

  return {
    async describeAsCopy(request) {
      await daemon.beforeChange();
      if (guests.get(vmId)?.hasBegun === true && guests.get(vmId)?.hasLeft === false) {
        onEvent({ kind: "misused", message: `the disks of VM ${vmId} become a copy while it runs` });
      }
      const directory = files.directoryOf(vmId);
      directory.copyDescription = descriptionOf({ ...request, spec: guestSpecOf(request.spec) });
      await daemon.wait("file");
      files.changeRecord(directory, "description", undefined);
    },
    adoptStaged: (disk) => adoptStaged(daemon, vmId, disk),
    readIdleDescription: async (setId) => lastDescriptionOf(idle(setId)),
    findIdleDamage: async (setId) => findDamage(host, `${vmId}.older/${setId}`, idle(setId)),
    readIdleBaseline: async (setId) => readBaseline(idle(setId)),
    ...createBaselineFiles(daemon, vmId),
    // A clone costs nothing here.
    share: async () => false,
    async clone(setId, disk, signal) {
      const file = idle(setId)?.files.get(disk);
      if (file === undefined || file.isCorrupt === true || files.directoryOf(vmId).files.has(disk)) return false;
      await daemon.beforeChange(signal);
      files.directoryOf(vmId).files.set(disk, files.createFile(file.sizeBytes, file.data, file.snapshots));
      return true;
    },
    ensureDisks(request, signal) {
      const copied = { ...request, spec: { ...request.spec, disks: copiedDisksOf(request.spec) } };
      return ensureDisks(daemon, copied, ({ name, isPersistent }) => isPersistent || name === ROOT, signal);
    },
    async recordDisks(disks) {
      await daemon.beforeChange();
      const directory = files.directoryOf(vmId);
      const before = directory.copyFiles ?? new Map<string, DiskFile>();
      directory.copyFiles = new Map(disks.map((disk) => [disk, before.get(disk) ?? open(disk)]));
      return [...before.keys()].filter((disk) => !disks.includes(disk));
    },
    forgetDisks: async () => files.changeRecord(files.vms.get(vmId), "copyFiles", undefined),
    forgetSizes: async () => {},
    findDamage: (onlyDisks) => daemon.wait("call").then(() => findDamage(host, vmId, files.vms.get(vmId), onlyDisks)),
    checkTables: async () => undefined,
    inspect: (disk) => daemon.wait("call").then(() => factsOf(openAtRest(disk))),
    readSize: async (disk) => open(disk).sizeBytes,
    readUsedBytes: async () => 0,
    resize: (disk, sizeBytes) => daemon.beforeChange().then(() => void (openAtRest(disk).sizeBytes = sizeBytes)),
    changeSnapshot: async (disk, action, tag) => (openAtRest(disk), changeFiles(daemon, vmId, [disk], action, tag)),
    remove,
    async createEmpty(disk, sizeBytes) {
      await daemon.beforeGrowth();
      files.directoryOf(vmId).files.getOrInsertComputed(disk, () => files.createFile(sizeBytes));
    },
    async stage(volume) {
      await daemon.beforeChange();
      const folder = files.directoryOf(vmId).files;
      folder.set(`${volume}.arriving`, open(incomingName(volume)));
      folder.delete(incomingName(volume));
    },
    async removeArrivals(isOver) {
      for (const name of files.directoryOf(vmId).files.keys()) {
        const [, volume] = /^(.+)\.(?:incoming|arriving)$/.exec(name) ?? [];
        if (volume !== undefined && isOver(volume)) await remove(name);
      }
    },
    readSnapshotRecord: async () => files.vms.get(vmId)?.record ?? noSnapshots,
    writeSnapshotRecord: (record) => daemon.beforeChange().then(() => void (files.directoryOf(vmId).record = record)),
  };
}

function findDamage(
  { endsWithDaemon = false }: Host,
  path: string,
  directory: VmDirectory | undefined,
  onlyDisks?: readonly string[],
): string | undefined {
  if (directory === undefined) return endsWithDaemon ? undefined : `vms/${path} is missing`;
  for (const [name, known] of directory.copyFiles ?? []) {
    if (onlyDisks?.includes(name) === false) continue;
    const file = directory.files.get(name);
    if (file !== known) return `vms/${path}/${name} ${file === undefined ? "is missing" : "was replaced"}`;
    if (file.isCorrupt === true) return `vms/${path}/${name} was overwritten`;
  }
  return undefined;
}

function createDiskServers(daemon: Daemon, vmId: string): DiskServers {
  const { host } = daemon;
  const servers = (): Map<string, DiskServer> => host.diskServers.getOrInsertComputed(vmId, () => new Map());
  return {
    list: () => daemon.wait("call").then(() => [...(host.diskServers.get(vmId)?.keys() ?? [])]),
    async start(disk) {
      await daemon.wait("call");
      if (servers().has(disk)) host.onEvent({ kind: "misused", message: `disk ${disk} of ${vmId} gets two servers` });
      const file = disk === LEASE_SERVER ? host.files.createFile(0) : host.files.vms.get(vmId)?.files.get(disk);
      const server = createServer(host, requireUsable(file, disk));
      servers().set(disk, server);
      return { port: 0, key: server.key };
    },
    find(disk) {
      const server = servers().get(disk);
      return server?.hasEnded === false ? { port: 0, key: server.key } : undefined;
    },
    async connect({ key }) {
      const [disk, server] =
        servers()
          .entries()
          .find(([, each]) => each.key === key) ?? [];
      async function reach(): Promise<DiskServer> {
        await daemon.wait("call");
        if (server?.hasEnded === false) return server;
        throw new BlixardError("TOOL_FAILED", "the server of the disk has ended");
      }
      return deviceOf({
        read: async () => readFile((await reach()).file),
        inspect: async () => (await reach()).file.data,
        async write(writes) {
          await host.drive.awaitTurn(daemon.clock);
          const reached = await reach();
          const errors = writes.values().map((write) => reached.write(write));
          const error = errors.find((each) => each !== undefined);
          host.onEvent({ kind: "erased", what: `vms/${vmId}/${disk}` });
          if (error !== undefined) throw storageErrorOf(error);
        },
      });
    },
    async end(disk) {
      await daemon.wait("call");
      const server = servers().get(disk);
      if (server !== undefined) server.hasEnded = true;
      servers().delete(disk);
    },
  };
}

function createServer(host: Host, file: DiskFile): DiskServer {
  let clients = 0;
  return {
    connect() {
      clients++;
      return () => void (this.hasEnded ||= --clients === 0);
    },
    key: `${host.clock.now()}-${host.nextNumber()}`,
    file,
    hasEnded: false,
    get sizeBytes() {
      return file.sizeBytes;
    },
    get isStalled() {
      return host.isStarved;
    },
    delays: (waitedMs) => host.drive.delays(waitedMs),
    write(write) {
      const error = findWriteError(host);
      if (error !== undefined) return error;
      writeFile(file, write);
      syncFile(file);
      return undefined;
    },
  };
}
