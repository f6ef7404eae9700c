/** The files and servers of a copy, with qemu-img and qemu-nbd. */
import { mkdir, rename, rm, stat } from "node:fs/promises";
import { replaceDurableFile, syncDirectory } from "#process/durable-file.ts";
import { findTool } from "#process/find-tool.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";
import type { CopyRequest } from "#runtime/runtime.ts";
import type { ReceiverFiles, ReceiverPorts } from "../ports.ts";
import { incomingName } from "../protocol/copy-session.ts";
import { copiedDisksOf, guestSpecOf } from "../rules/vm-volumes.ts";
import { checkCopy, checkTables, forgetSizes, recordCopy } from "./check-copy.ts";
import { cloneDisk } from "./clone-disk.ts";
import { qemuImgOnDisk, type VmFiles } from "./confined-qemu-img.ts";
import { type CopyPorts, createDiskServers, type ServedDisk } from "./disk-server.ts";
import { readSnapshotRecord } from "./snapshot-record.ts";
import { descriptionOf, readLastDescription, writeVmDescription } from "./vm-description.ts";
import {
  diskFileName,
  diskNameOf,
  ensureDisks,
  exists,
  OVERLAY_NAME,
  readVirtualSize,
  usedBytesOf,
  withStorageErrors,
} from "./vm-disks.ts";
import { adoptStaged, ensureEmptyDisk, pathOfDisk, removeArrivals, stagedName } from "./volume-files.ts";
import { readBaseline, removeBaseline, writeBaseline } from "./baseline-file.ts";
import { idleFilesOf, inspectWithoutSetTags, shareDisk } from "./shared-disks.ts";

const SNAPSHOT_OPTIONS = { take: "-c", restore: "-a", discard: "-d" } as const;

export function createReceiverPorts(files: VmFiles, ports: CopyPorts): ReceiverPorts {
  const { directory } = files;
  let rootBase: ServedDisk["base"];
  const receiverFiles: ReceiverFiles = {
    describeAsCopy: (request) => withStorageErrors(() => describeAsCopy(files, request)),
    adoptStaged: (disk) => withStorageErrors(() => adoptStaged(files, disk)),
    readIdleDescription: (setId) => readLastDescription(vmDirectoryOf(directory.older, setId)),
    findIdleDamage: (setId) => checkCopy(vmDirectoryOf(directory.older, setId)),
    readIdleBaseline: (setId) => readBaseline(vmDirectoryOf(directory.older, setId)).catch(() => undefined),
    writeBaseline: (baseline) => withStorageErrors(() => writeBaseline(directory, baseline)),
    removeBaseline: () => removeBaseline(directory),
    share: (setId, disk) => shareDisk(files, idleFilesOf(files, setId), disk),
    clone: (setId, disk, signal) => cloneDisk(files, vmDirectoryOf(directory.older, setId), disk, signal),
    ensureDisks: async (request, signal) => void (rootBase = await ensureCopiedDisks(files, request, signal)),
    async recordDisks(disks) {
      const others = await recordCopy(directory, disks.map(diskFileName));
      return others.flatMap((fileName) => diskNameOf(fileName) ?? []);
    },
    forgetDisks: () => rm(directory.copyFiles, { force: true }),
    forgetSizes: () => forgetSizes(directory),
    findDamage: (onlyDisks) => checkCopy(directory, onlyDisks),
    checkTables: (onlyDisks) => checkTables(files, onlyDisks),
    inspect: (disk) => inspectWithoutSetTags(files, disk),
    readSize: (disk) => readVirtualSize(pathOfDisk(files, disk), "qcow2"),
    readUsedBytes: async (disk) => usedBytesOf(await stat(pathOfDisk(files, disk))),
    async resize(disk, sizeBytes) {
      await qemuImgOnDisk(files, ["resize", "-q", "--shrink"], disk, [String(sizeBytes)]);
    },
    async changeSnapshot(disk, action, tag) {
      await qemuImgOnDisk(files, ["snapshot", SNAPSHOT_OPTIONS[action], tag], disk);
    },
    remove: (disk) => rm(pathOfDisk(files, disk), { force: true }),
    createEmpty: (disk, sizeBytes) => ensureEmptyDisk(files, disk, sizeBytes),
    async stage(volume) {
      await rename(pathOfDisk(files, incomingName(volume)), pathOfDisk(files, stagedName(volume)));
      await syncDirectory(directory.guest);
    },
    removeArrivals: (isOver) => removeArrivals(files, isOver),
    readSnapshotRecord: () => readSnapshotRecord(directory),
    writeSnapshotRecord: (record) =>
      withStorageErrors(() => replaceDurableFile(directory.snapshots, JSON.stringify(record))),
  };
  const servers = createDiskServers(files, ports, (disk) => (disk === OVERLAY_NAME ? rootBase : undefined));
  return { files: receiverFiles, servers };
}

async function describeAsCopy({ directory }: VmFiles, request: CopyRequest): Promise<void> {
  await mkdir(directory.root, { recursive: true, mode: 0o700 });
  // The saved memory of a template does not match these disks, so the VM boots from them.
  await replaceDurableFile(directory.continued, "");
  // The VM may get more disks before it starts here.
  await writeVmDescription(directory.copyDescription, descriptionOf({ ...request, spec: guestSpecOf(request.spec) }));
  // The guest has run on these disks, or was about to. They are only a copy now.
  await rm(directory.description, { force: true });
}

/** Resolves with the image below the root disk. */
async function ensureCopiedDisks(
  files: VmFiles,
  request: CopyRequest,
  signal: AbortSignal,
): Promise<ServedDisk["base"]> {
  const { vmId, directory, host } = files;
  const { image, spec, hasDisks } = request;
  // A clone that has failed halfway may have left the image of another root disk.
  if (!hasDisks && !(await exists(pathOfDisk(files, OVERLAY_NAME)))) await rm(directory.base, { force: true });
  await ensureDisks({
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
  return (await exists(directory.base)) ? { path: directory.base, format: "raw" } : image.disk;
}
