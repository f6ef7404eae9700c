/** The files of volumes, and their way to and from guests, as in `qemu/qemu-volumes.ts` and `disks/qemu/volume-files.ts`. */
import { BlixardError } from "#base/errors.ts";
import { withDiskTags } from "../rules/vm-snapshot.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { diskNamesOf, isOwn, type VolumeDisk, volumeDisksOf, type VolumeFile } from "../rules/vm-volumes.ts";
import { finishRestoreOf } from "../protocol/change-snapshots.ts";
import { sendVolume } from "../protocol/catch-up.ts";
import { withDescribedDisk } from "../qemu/vm-description.ts";
import type { VolumeFiles, Volumes } from "../protocol/volumes.ts";
import type { Guest } from "#runtime/simulated/guest.ts";
import {
  type DiskFile,
  diskNamesOf as diskFilesOf,
  type DiskState,
  lastDescriptionOf,
  type VmDirectory,
} from "./host-files.ts";
import type { Daemon } from "#runtime/simulated/daemon.ts";
import { diskMissing, type Host, requireUsable } from "#runtime/simulated/host-state.ts";
import { adoptSnapshots, openSnapshotDisks } from "./snapshots.ts";
import type { CopySender } from "../protocol/copy-sender.ts";
import { openCopySession } from "../protocol/copy-session.ts";
import { sourceOf } from "./block-device.ts";
import type { DiskData } from "./disk-data.ts";
import type { LaunchRequest } from "#runtime/runtime.ts";

const nameOf = ({ volumeId, diskSetId }: VolumeFile): string => `${volumeId}-${diskSetId}`;
const fileNamed = (name: string): VolumeFile => ({ volumeId: name.slice(0, -13), diskSetId: name.slice(-12) });

/** @param withDisks does `work` when nothing else uses the files of the VM's disks */
export function createVolumes(
  daemon: Daemon,
  withDisks: <T>(vmId: string, work: () => Promise<T>) => Promise<T>,
  senderOf: (guest: Guest) => CopySender,
): Volumes {
  const { host } = daemon;
  const { files, guests, onEvent } = host;

  function changeDisks(guest: Guest, work: () => void): Promise<void> {
    return senderOf(guest).changeDisks(() => daemon.callHypervisor(guest).then(work));
  }

  function tellGuest(vmId: string, work: (guest: Guest) => void): Promise<void> {
    const guest = daemon.requireGuest(vmId);
    return daemon.betweenWrites(guest, () => {
      if (guest.state !== "ready") throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "the guest does not run");
      work(guest);
    });
  }

  async function plug(vmId: string, disk: VolumeDisk): Promise<void> {
    const { name, sizeBytes, volume } = disk;
    const guest = daemon.requireGuest(vmId);
    const plugged = guest.openDisks.get(name)?.file;
    const file = plugged ?? (await requireVolume(daemon, vmId, disk));
    if (file === undefined) throw diskMissing(name);
    await describeDisk(daemon, vmId, name, disk);
    await changeDisks(guest, () => {
      file.sizeBytes = Math.max(file.sizeBytes, sizeBytes);
      if (plugged !== undefined) return;
      const seen = {
        name,
        volumeId: volume.id || undefined,
        isPersistent: disk.kind === "persistent",
        content: file.data.content,
      };
      guest.openDisks.set(name, { ...seen, file });
      onEvent({ kind: "disks_opened", vmId, how: "plug", disks: [seen] });
    });
  }

  async function unplug(vmId: string, { name }: VolumeDisk): Promise<void> {
    const guest = daemon.requireGuest(vmId);
    await changeDisks(guest, () => {
      guest.sync(name);
      guest.openDisks.delete(name);
    });
  }

  async function release(vmId: string, disk: VolumeDisk): Promise<boolean> {
    const { name, volume } = disk;
    const target = nameOf({ volumeId: volume.id, diskSetId: volume.nextSetId });
    if (!guests.has(vmId)) await finishRestoreOf(openSnapshotDisks(daemon, vmId), name);
    await adoptStaged(daemon, vmId, disk);
    await daemon.beforeChange();
    const directory = files.vms.get(vmId);
    if (directory?.files.has(name) === true) directory.isSuspended = false;
    if (directory !== undefined) directory.record = withDiskTags(directory.record, name, []);
    await daemon.beforeChange();
    if (guests.get(vmId)?.openDisks.has(name) === true) {
      onEvent({ kind: "misused", message: `VM ${vmId} releases volume ${name}, which its guest has` });
    }
    const file = directory?.files.get(name);
    directory?.files.delete(name);
    if (file !== undefined) replaceFile(host, files.volumes, target, file);
    await describeDisk(daemon, vmId, name, undefined);
    return files.volumes.has(target);
  }

  async function stage(vmId: string, { name, sizeBytes, volume }: VolumeDisk): Promise<void> {
    await daemon.beforeGrowth();
    const folder = files.directoryOf(vmId).files;
    const { id: volumeId, sourceSetId: diskSetId } = volume;
    const earlier = volumeId === "" ? folder.get(name) : undefined;
    const file =
      diskSetId === "" ? (earlier ?? files.createFile(sizeBytes)) : requireFile(host, { volumeId, diskSetId });
    replaceFile(host, folder, `${name}.arriving`, file);
  }

  async function unstage(vmId: string, { name }: VolumeDisk): Promise<void> {
    await daemon.beforeChange();
    const folder = files.vms.get(vmId)?.files;
    if (folder?.has(name) === true) folder.delete(`${name}.arriving`);
  }

  async function setOthersAside(vmId: string, spec: Pick<VmSpec, "disks">): Promise<void> {
    const directory = files.vms.get(vmId);
    if (directory === undefined) return;
    for (const name of directory.files.keys()) {
      const [, volume] = /^(.+)\.arriving$/.exec(name) ?? [];
      if (volume === undefined || spec.disks.some((disk) => disk.name === volume)) continue;
      await daemon.wait("file");
      if (files.unlink(directory.files, name)) onEvent({ kind: "erased", what: `vms/${vmId}/${name}` });
    }
    if (guests.has(vmId)) return;
    const described = lastDescriptionOf(directory)?.spec.disks ?? [];
    const names = new Set([...diskFilesOf(directory), ...described.map(({ name }) => name)]);
    for (const name of names.difference(new Set(diskNamesOf(spec))))
      await withDisks(vmId, () => setDiskAside(vmId, directory, name));
  }

  async function setDiskAside(vmId: string, directory: VmDirectory, name: string): Promise<void> {
    await daemon.beforeChange();
    directory.isSuspended = false;
    directory.record = withDiskTags(directory.record, name, []);
    await daemon.beforeChange();
    const file = directory.files.get(name);
    directory.files.delete(name);
    if (file !== undefined) keepAsReplaced(directory, name, file);
    await describeDisk(daemon, vmId, name, undefined);
  }

  return {
    ...createVolumeFiles(daemon),
    stage: (vmId, disk) => withDisks(vmId, () => stage(vmId, disk)),
    unstage: (vmId, disk) => withDisks(vmId, () => unstage(vmId, disk)),
    async sendStaged(vmId, disk, copy, signal) {
      await daemon.wait("transfer", signal);
      const { files: folder, record } = files.directoryOf(vmId);
      const staged = sourceOf(disk.name, requireUsable(folder.get(`${disk.name}.arriving`), disk.name), () =>
        daemon.wait("call"),
      );
      using session = openCopySession(copy, daemon.clock, signal);
      await sendVolume({ session, record }, disk, staged);
    },
    adopt: (vmId, disk) => withDisks(vmId, () => adoptStaged(daemon, vmId, disk)),
    async pluggedBytes(vmId, { name }) {
      const guest = daemon.requireGuest(vmId);
      await daemon.callHypervisor(guest);
      return guest.openDisks.get(name)?.file.sizeBytes;
    },
    plug: (vmId, disk) => withDisks(vmId, () => plug(vmId, disk)),
    unplug: (vmId, disk) => withDisks(vmId, () => unplug(vmId, disk)),
    mount: async (vmId) => tellGuest(vmId, () => undefined),
    unmount: async (vmId, { name }) => tellGuest(vmId, (guest) => guest.sync(name)),
    release: (vmId, disk) => withDisks(vmId, () => release(vmId, disk)),
    setOthersAside,
    async releaseReplaced(vmId, project, newFile) {
      const folder = files.vms.get(vmId)?.files ?? new Map<string, DiskFile>();
      for (const [fileName, file] of folder) {
        const [, name] = /^([^.]+)(?:\.\d+)?\.replaced$/.exec(fileName) ?? [];
        if (name === undefined || files.storedDisks().filter(({ fileId }) => fileId === file.id).length > 1) continue;
        await daemon.beforeChange();
        file.owner = { ...project, name };
        if (folder.delete(fileName)) storeFile(host, newFile(), file);
      }
    },
  };
}

function createVolumeFiles(daemon: Daemon): VolumeFiles {
  const { host } = daemon;
  const { files } = host;
  return {
    list: async () => Array.from(files.volumes.keys(), fileNamed),
    has: (file) => daemon.wait("call").then(() => files.volumes.has(nameOf(file))),
    sizeOf: async (file) => files.volumes.get(nameOf(file))?.sizeBytes ?? 0,
    readOwner: async (file) => files.volumes.get(nameOf(file))?.owner,
    async writeOwner(named, owner) {
      const file = files.volumes.get(nameOf(named));
      if (file !== undefined) file.owner = owner;
    },
    async send(named, session) {
      const file = requireFile(host, named);
      await daemon.wait("transfer");
      const data = Buffer.from(JSON.stringify([file.sizeBytes, file.data, [...file.snapshots]]));
      await session.ask({ kind: "write", disk: named.diskSetId, ranges: [] }, { data });
    },
    async receive(named, request, data) {
      if (request.kind !== "write") return;
      await daemon.beforeGrowth();
      // Only `send` makes this text, which is the whole file.
      const parts = JSON.parse(data.toString()) as [number, DiskData, [string, DiskState][]];
      storeFile(host, named, files.createFile(...parts));
    },
    // A simulated file arrives at once.
    removePartial: () => daemon.wait("file"),
    async remove(file) {
      await daemon.wait("file");
      const existed = files.volumes.delete(nameOf(file));
      files.syncJournal();
      if (existed) host.onEvent({ kind: "erased", what: `volumes/${nameOf(file)}` });
    },
  };
}

export function storeFile(host: Host, named: VolumeFile, file: DiskFile): void {
  replaceFile(host, host.files.volumes, nameOf(named), file);
}

export function requireFile({ files }: Host, named: VolumeFile): DiskFile {
  const file = files.volumes.get(nameOf(named));
  if (file === undefined) throw new BlixardError("DISK_MISSING", `the file of a volume is missing: ${nameOf(named)}`);
  return file;
}

function replaceFile({ onEvent }: Host, folder: Map<string, DiskFile>, name: string, file: DiskFile): void {
  const replaced = folder.get(name) ?? file;
  folder.set(name, file);
  if (replaced !== file) onEvent({ kind: "erased", what: `the earlier file ${name}` });
}

function keepAsReplaced({ files }: VmDirectory, name: string, file: DiskFile): void {
  let target = `${name}.replaced`;
  for (let number = 2; files.has(target); number++) target = `${name}.${number}.replaced`;
  files.set(target, file);
}

/** Makes a staged file the VM's disk. */
export async function adoptStaged(daemon: Daemon, vmId: string, { name, volume }: VolumeDisk): Promise<void> {
  const directory = daemon.host.files.vms.get(vmId);
  const staged = directory?.files.get(`${name}.arriving`);
  if (directory === undefined || staged === undefined) return;
  await daemon.beforeChange();
  const disks = directory.baseline?.disks.map((disk) => (disk.name === name ? { name, file: undefined } : disk));
  directory.baseline &&= { ...directory.baseline, disks: disks ?? [] };
  if (volume.sourceSetId !== "") {
    await adoptSnapshots(daemon, directory, name, staged);
    await createVolumeFiles(daemon).remove({ volumeId: volume.id, diskSetId: volume.sourceSetId });
  }
  await daemon.beforeChange();
  const outdated = directory.files.get(name);
  if (!directory.files.delete(`${name}.arriving`)) return;
  directory.files.set(name, staged);
  if (outdated !== undefined) keepAsReplaced(directory, name, outdated);
}

/** Makes all staged volumes of the VM its disks, and resolves with their names. */
export async function adoptVolumes(daemon: Daemon, { vmId, spec }: LaunchRequest): Promise<readonly string[]> {
  const staged = volumeDisksOf(spec).filter(({ name }) =>
    daemon.host.files.vms.get(vmId)?.files.has(`${name}.arriving`),
  );
  for (const disk of staged) await adoptStaged(daemon, vmId, disk);
  return staged.map(({ name }) => name);
}

/** A volume is never replaced by an empty disk. */
export async function requireVolume(daemon: Daemon, vmId: string, disk: VolumeDisk): Promise<DiskFile | undefined> {
  const { files, endsWithDaemon = false } = daemon.host;
  await adoptStaged(daemon, vmId, disk);
  if (endsWithDaemon) files.directoryOf(vmId).files.getOrInsert(disk.name, files.createFile(disk.sizeBytes));
  const file = files.vms.get(vmId)?.files.get(disk.name);
  if (file === undefined && !isOwn(disk)) throw diskMissing(disk.name);
  return file;
}

/** @param disk is undefined if the volume has left */
async function describeDisk(daemon: Daemon, vmId: string, name: string, disk: VolumeDisk | undefined): Promise<void> {
  await daemon.beforeChange();
  const directory = daemon.host.files.vms.get(vmId);
  if (directory === undefined) return;
  directory.description &&= withDescribedDisk(directory.description, name, disk);
  directory.copyDescription &&= withDescribedDisk(directory.copyDescription, name, disk);
}
