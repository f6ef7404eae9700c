/**
 * The files of copies whose guest runs on another host (`mirror-disks.ts` is the other half). The guest's writes go to one
 * process for each disk (`disk-server.ts`), which outlives this daemon. Each connection of the other host's relay gets a
 * new process, and the previous one ends first, so no late write can follow a newer one. All else arrives as requests
 * (`copy-server.ts`).
 */
import { mkdir, rename, rm } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { findDisputedDisks, noSnapshots, type SnapshotRecord, withDiskTags } from "../rules/vm-snapshot.ts";
import { copiedDisksOf, guestSpecOf, hasArrived, volumeDisksOf } from "../rules/vm-volumes.ts";
import { ALLOCATION, connectNbd, type NbdClient } from "#nbd/nbd-client.ts";
import { replaceDurableFile, syncDirectory } from "#process/durable-file.ts";
import { findTool } from "#process/find-tool.ts";
import type { CopyFiles } from "../protocol/copy-server.ts";
import type { CopyRequest } from "#runtime/runtime.ts";
import { checkCopy, checkTables, forgetSizes, recordCopy } from "./check-copy.ts";
import { qemuImgOnDisk, inspectDisk, type VmFiles } from "./confined-qemu-img.ts";
import { changeSnapshotRecord, readSnapshotRecord, readTags } from "./snapshot-record.ts";
import { descriptionOf, writeVmDescription } from "./vm-description.ts";
import { diskFileName, diskNameOf, ensureDisks, exists, readVirtualSize, withStorageErrors } from "./vm-disks.ts";
import { adoptStaged, ensureEmptyDisk, pathOfDisk, removeArrivals, stagedName } from "./volume-files.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";
import { answerComparison } from "./compare-disks.ts";
import { incomingName, type SessionAnswer, type SessionRequest } from "../protocol/copy-session.ts";
import {
  type CopyPorts,
  type DiskServer,
  endDiskServer,
  findDiskServer,
  listServedDisks,
  type ServedDisk,
  startDiskServer,
} from "./disk-server.ts";
import { connectSecurely } from "./secure-nbd.ts";
import { seedCopy } from "./seed-copy.ts";

/** This daemon's connections to the processes that write to a copy, by disk, while there is a session. */
interface Writers {
  readonly files: VmFiles;
  readonly clients: Map<string, NbdClient>;
}

interface KeptCopy extends Writers {
  readonly ports: CopyPorts;
  readonly disks: readonly ServedDisk[];
  /** Volumes that arrive may have these files. */
  readonly incoming: readonly ServedDisk[];
}

const SNAPSHOT_OPTIONS = { take: "-c", restore: "-a", discard: "-d" } as const;

export function createCopyFiles(vmsDir: string, host: VmFiles["host"], ports: CopyPorts): CopyFiles {
  const known = new Map<string, Writers>();
  const filesOf = (vmId: string): VmFiles => ({ vmId, directory: vmDirectoryOf(vmsDir, vmId), host });
  const writersOf = (vmId: string): Writers => known.get(vmId) ?? { files: filesOf(vmId), clients: new Map() };
  return {
    async prepare(request, signal) {
      const { vmId, spec } = request;
      const files = filesOf(vmId);
      const writers = known.getOrInsert(vmId, writersOf(vmId));
      const disks = await prepareFiles(files, request, signal);
      const arriving = volumeDisksOf(spec).filter(({ volume }) => volume.state === "arriving");
      const incoming = arriving.map(({ name }) => ({ name: incomingName(name), base: undefined }));
      const copy = { ...writers, ports, disks, incoming };
      await withStorageErrors(() => dropOtherFiles(copy));
      return (...asked) => answer(copy, ...asked);
    },
    findDamage: (vmId, onlyDisks) => checkCopy(filesOf(vmId).directory, onlyDisks),
    checkTables: (vmId, onlyDisks) => checkTables(filesOf(vmId), onlyDisks),
    onIdle(vmId) {
      const writers = known.get(vmId);
      if (writers !== undefined) closeClients(writers);
    },
    async endWrites(vmId) {
      await endServers(writersOf(vmId));
      known.delete(vmId);
    },
    forgetFiles: (vmId) => rm(filesOf(vmId).directory.copyFiles, { force: true }),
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
    await writeVmDescription(directory.copyDescription, descriptionOf({ ...request, spec: guestSpecOf(spec) }));
    // The guest has run on these disks, or was about to. They are only a copy now.
    await rm(directory.description, { force: true });
    for (const disk of volumeDisksOf(spec).filter(hasArrived)) await adoptStaged(files, disk);
  });
  if (!hasDisks) await seedCopy(files, request, signal);
  const disks = await ensureDisks({
    dir: directory.guest,
    image,
    rootSizeBytes: spec.diskSizeBytes,
    isRootPersistent: true,
    disks: copiedDisksOf(spec),
    areMade: hasDisks,
    user: host.confinement.userOf(vmId),
    findQemuImg: () => findTool("qemu-img", host.tools),
    signal,
  });
  const base = (await exists(directory.base)) ? ({ path: directory.base, format: "raw" } as const) : image.disk;
  return disks.map((disk) => ({ name: disk.name, base: disk.base && base }));
}

/** These are the files of volumes that the VM has given up, or that no longer arrive. */
async function dropOtherFiles(copy: KeptCopy): Promise<void> {
  const { files, disks } = copy;
  const isUnknown = (name: string): boolean => findDisk(copy, name) === undefined;
  await endServers(copy, (await listServedDisks(files)).filter(isUnknown));
  await removeArrivals(files, (volume) => isUnknown(incomingName(volume)));
  const fileNames = disks.map(({ name }) => diskFileName(name));
  for (const name of (await recordCopy(files.directory, fileNames)).flatMap((file) => diskNameOf(file) ?? [])) {
    await changeSnapshotRecord(files.directory, (record) => withDiskTags(record, name, []));
    await rm(pathOfDisk(files, name), { force: true });
  }
}

async function answer(copy: KeptCopy, request: SessionRequest, data: Buffer): Promise<SessionAnswer | void> {
  const { files } = copy;
  const inspect = async (name: string) => ({ name, ...(await inspectDisk(files, name)) });
  switch (request.kind) {
    case "reset":
      await endServers(copy);
      return { disks: await Promise.all(copy.disks.map(({ name }) => inspect(name))) };
    case "expect": {
      const name = incomingName(request.disk);
      await endServers(copy, [name]);
      await ensureEmptyDisk(files, name, request.sizeBytes);
      return { disks: [await inspect(name)] };
    }
    case "stage":
      await endServers(copy, [incomingName(request.disk)]);
      await rename(pathOfDisk(files, incomingName(request.disk)), pathOfDisk(files, stagedName(request.disk)));
      return syncDirectory(files.directory.guest);
    case "resize":
      return resize(copy, request);
    case "snapshot": {
      const { action, tag } = request;
      const change = async (name: string): Promise<void> => {
        if (action === "discard" && !(await inspectDisk(files, name)).tags.includes(tag)) return;
        await qemuImgOnDisk(files, ["snapshot", SNAPSHOT_OPTIONS[action], tag], name);
      };
      return whileAtRest(copy, request.disks, change);
    }
    case "record":
      return keepRecord(copy, JSON.parse(data.toString()) as SnapshotRecord);
    case "ticket": {
      const path = pathOfDisk(files, diskOf(copy, request.disk).name);
      if ((await readVirtualSize(path, "qcow2")) < request.sizeBytes) await resize(copy, request);
      const { port, key } = await replaceServer(copy, request.disk);
      return { ticket: { port, key } };
    }
    case "windows":
    case "hash":
    case "write":
      return answerComparison(await clientOf(copy, request.disk), request, data);
  }
}

async function keepRecord(copy: KeptCopy, received: SnapshotRecord): Promise<void> {
  const { files } = copy;
  // The received record also replaces a damaged one.
  const own = await readSnapshotRecord(files.directory).catch(() => noSnapshots);
  let record = received;
  for (const name of findDisputedDisks(own, received)) {
    await endServers(copy, [name]);
    record = withDiskTags(record, name, await readTags(files, name));
  }
  await replaceDurableFile(files.directory.snapshots, JSON.stringify(record));
}

function resize(copy: KeptCopy, { disk, sizeBytes }: { disk: string; sizeBytes: number }): Promise<void> {
  return whileAtRest(copy, [disk], () =>
    qemuImgOnDisk(copy.files, ["resize", "-q", "--shrink"], disk, [String(sizeBytes)]),
  );
}

/** qemu-img needs the files for itself, and may make them smaller. */
async function whileAtRest(
  copy: KeptCopy,
  names: readonly string[],
  work: (name: string) => Promise<unknown>,
): Promise<void> {
  const disks = names.map((name) => diskOf(copy, name));
  await endServers(copy, names);
  const damage = await checkCopy(copy.files.directory);
  if (damage !== undefined) throw new BlixardError("DISK_MISSING", damage);
  await forgetSizes(copy.files.directory);
  await Promise.all(disks.map(({ name }) => work(name)));
}

function findDisk({ disks, incoming }: KeptCopy, name: string): ServedDisk | undefined {
  return [...disks, ...incoming].find((each) => each.name === name);
}

function diskOf(copy: KeptCopy, name: string): ServedDisk {
  const disk = findDisk(copy, name);
  if (disk === undefined) throw new BlixardError("DISK_MISSING", `the copy has no disk ${name}`);
  return disk;
}

async function clientOf(copy: KeptCopy, name: string): Promise<NbdClient> {
  const server = findDiskServer(copy.files, diskOf(copy, name).name) ?? (await replaceServer(copy, name));
  const host = { "0.0.0.0": "127.0.0.1", "::": "::1" }[copy.ports.host] ?? copy.ports.host;
  const client =
    copy.clients.get(name) ??
    (await connectNbd(await connectSecurely({ ...server, host }), "", [ALLOCATION], { isGreeted: true }));
  copy.clients.set(name, client);
  return client;
}

async function replaceServer(copy: KeptCopy, name: string): Promise<DiskServer> {
  const disk = diskOf(copy, name);
  await endServers(copy, [name]);
  return startDiskServer(copy.files, disk, copy.ports);
}

/** @param names default: all */
async function endServers(copy: Writers, names?: readonly string[]): Promise<void> {
  closeClients(copy, names);
  const served = (await listServedDisks(copy.files)).filter((name) => names?.includes(name) ?? true);
  await Promise.all(served.map((name) => endDiskServer(copy.files, name)));
}

function closeClients({ clients }: Writers, names: readonly string[] = [...clients.keys()]): void {
  for (const name of names) {
    clients.get(name)?.[Symbol.dispose]();
    clients.delete(name);
  }
}
