/** Holds disks for a backup, and writes restored ones, as in `qemu/qemu-backups.ts` and `qemu/backup/`. */
import { BlixardError } from "#base/errors.ts";
import type { PartDestination, PartSource } from "#model/backup/archive.ts";
import { volumeDisksOf } from "#disks/rules/vm-volumes.ts";
import { continueRestore } from "#disks/protocol/change-snapshots.ts";
import type { DiskBackups, DiskReading, DiskRestore, DiskRestoreRequest, ReadRequest } from "../disk-backups.ts";
import { gaveWayTo } from "../qemu/backup/held-disks.ts";
import { descriptionOf } from "#disks/qemu/vm-description.ts";
import type { VmQueues } from "../vm-queues.ts";
import type { Guest } from "./guest.ts";
import { type DiskFile, diskNamesOf, lastDescriptionOf, ROOT } from "#disks/memory/host-files.ts";
import type { Daemon } from "./daemon.ts";
import { diskMissing, type DiskUse, endUse, type Host, requireUsable } from "./host-state.ts";
import { openSnapshotDisks } from "#disks/memory/snapshots.ts";
import { requireFile, requireVolume, storeFile } from "#disks/memory/volumes.ts";

export function createBackups(daemon: Daemon, inOrder: VmQueues): DiskBackups {
  const { host } = daemon;
  function alone<T>(vmId: string, work: () => Promise<T>, signal: AbortSignal): Promise<T> {
    const refuse = (): Promise<T> =>
      Promise.reject(
        new BlixardError("VM_STATE_CONFLICT", "a backup, an export or a restore of this VM is in progress"),
      );
    return inOrder(vmId, () => (host.uses.has(vmId) ? refuse() : work()), signal);
  }
  return {
    read: (request, signal) => alone(request.vmId, () => read(daemon, request), signal),
    restore: (request, signal) => alone(request.vmId, () => restore(daemon, request, inOrder), signal),
    async readVolume(version, name) {
      await daemon.beforeGrowth();
      const { sizeBytes, data } = requireUsable(requireFile(host, version), name);
      const use = beginUse(daemon, version.volumeId);
      const from = { kind: "zeros" } as const;
      host.parts.set(from, { use, file: host.files.createFile(sizeBytes, data) });
      return { parts: [{ name, kind: "disk", sizeBytes, from }], [Symbol.asyncDispose]: use[Symbol.asyncDispose] };
    },
    async restoreVolume({ file: version, part }) {
      await daemon.beforeGrowth();
      const use = beginUse(daemon, version.volumeId);
      const to = { kind: "nowhere" } as const;
      const file = host.files.createFile(part.sizeBytes);
      host.parts.set(to, { use, file });
      return {
        parts: [{ name: part.name, to }],
        commit: () => daemon.beforeChange().then(() => storeFile(host, version, file)),
        [Symbol.asyncDispose]: use[Symbol.asyncDispose],
      };
    },
  };
}

/** @param address is the `from` or `to` of a part */
export function fileOfPart({ parts }: Host, address: object): DiskFile {
  const part = parts.get(address);
  if (part === undefined) throw new BlixardError("BACKUP_INTERRUPTED", "the part is not on this host");
  if (part.use.endReason !== undefined) throw gaveWayTo(part.use.endReason);
  return part.file;
}

function beginUse(daemon: Daemon, vmId: string): DiskUse & AsyncDisposable {
  const { host } = daemon;
  const use = {
    async [Symbol.asyncDispose]() {
      await daemon.wait("call");
      if (host.uses.get(vmId) === use) endUse(host, vmId, "its own end");
    },
  } as DiskUse & AsyncDisposable;
  host.uses.set(vmId, use);
  return use;
}

async function read(daemon: Daemon, request: ReadRequest): Promise<DiskReading> {
  const { host } = daemon;
  const { vmId } = request;
  const guest = host.guests.get(vmId);
  const disks = await (guest === undefined ? holdStopped(daemon, request) : holdRunning(daemon, guest));
  const use = beginUse(daemon, vmId);
  // The worker of a real daemon reads zeros. The simulator finds the content with `readPart`.
  const parts = disks.map(([name, file]): PartSource => {
    const from = { kind: "zeros" } as const;
    host.parts.set(from, { use, file });
    return { name, kind: "disk", sizeBytes: file.sizeBytes, from };
  });
  return {
    timeMs: Math.round(daemon.clock.now()),
    guest: guest !== undefined || host.files.vms.get(vmId)?.isSuspended === true ? "running" : "stopped",
    parts,
    hint: undefined,
    commit: async () => {},
    explain: async (error) => (error instanceof BlixardError || !use.endReason ? error : gaveWayTo(use.endReason)),
    exportDisk: () =>
      Promise.reject(new BlixardError("UNIMPLEMENTED", "simulated machines have no disks that could be exported")),
    [Symbol.asyncDispose]: use[Symbol.asyncDispose],
  };
}

function holdRunning(daemon: Daemon, guest: Guest): Promise<(readonly [string, DiskFile])[]> {
  const { files } = daemon.host;
  return daemon.betweenWrites(guest, () => {
    const obstacle = daemon.obstacles.values().find(({ vmId }) => vmId === guest.vmId)?.reason;
    if (obstacle !== undefined || !guest.hasBegun || guest.hasLeft) {
      throw new BlixardError("VM_STATE_CONFLICT", `the VM's disks are busy with ${obstacle ?? "a start or a move"}`);
    }
    return [...guest.openDisks].map(([name, { file }]) => [name, files.createFile(file.sizeBytes, file.data)]);
  });
}

/** The backup reads the files themselves, so it would get any change that does not interrupt it. */
async function holdStopped(daemon: Daemon, { vmId, image, volumes = [] }: ReadRequest) {
  await continueRestore(openSnapshotDisks(daemon, vmId));
  for (const disk of volumes) await requireVolume(daemon, vmId, disk);
  await daemon.wait("call");
  const directory = daemon.host.files.vms.get(vmId);
  const description = lastDescriptionOf(directory);
  if (directory === undefined || description === undefined) {
    throw new BlixardError("DISK_MISSING", "the VM has no disks on its node", { hint: "Start it once." });
  }
  const own = description.spec.disks.filter(({ kind }) => kind === "persistent").map(({ name }) => name);
  const missing = [...(image.disk === undefined ? [] : [ROOT]), ...own].find((name) => !directory.files.has(name));
  if (missing !== undefined) throw diskMissing(missing);
  if (directory.files.has(ROOT) && description.imageDigest !== image.digest) {
    throw new BlixardError("VM_STATE_CONFLICT", "the root disk was made from another image than the VM has now");
  }
  return diskNamesOf(directory).map((name) => [name, requireUsable(directory.files.get(name), name)] as const);
}

async function restore(daemon: Daemon, request: DiskRestoreRequest, inOrder: VmQueues): Promise<DiskRestore> {
  const { host } = daemon;
  const { vmId, vmName, spec, image, parts } = request;
  if (parts.some(({ name }) => name === ROOT) !== (image.disk !== undefined)) {
    throw new BlixardError("BACKUP_DOES_NOT_FIT", "either the backup or the image of the new VM has no root disk");
  }
  if (host.files.vms.get(vmId)?.description !== undefined) {
    throw new BlixardError("VM_STATE_CONFLICT", `VM ${vmName} has disks already, which a restore would overwrite`);
  }
  await daemon.beforeChange();
  const directory = host.files.directoryOf(vmId);
  directory.isRestoring = true;
  // The empty file of a new volume would otherwise take the place of its restored disk at the first launch.
  for (const disk of volumeDisksOf(spec)) await requireVolume(daemon, vmId, disk);
  await daemon.beforeGrowth();
  const use = beginUse(daemon, vmId);
  const destinations = parts.map(({ name, kind, sizeBytes }): PartDestination => {
    const to = { kind: "nowhere" } as const;
    const file = host.files.createFile(sizeBytes);
    if (kind === "disk") directory.files.set(`restore/${name}`, file);
    host.parts.set(to, { use, file });
    return { name, to };
  });

  async function commit(): Promise<void> {
    for (const { name } of parts.filter(({ kind }) => kind === "disk")) {
      await daemon.beforeChange();
      const file = directory.files.get(`restore/${name}`);
      if (use.endReason !== undefined || file === undefined) throw gaveWayTo(use.endReason ?? "the loss of a file");
      const isReplaced = directory.files.has(name);
      directory.files.set(name, file).delete(`restore/${name}`);
      if (isReplaced) host.onEvent({ kind: "erased", what: `vms/${vmId}/${name}` });
    }
    await daemon.beforeChange();
    if (use.endReason !== undefined) throw gaveWayTo(use.endReason);
    // The first start creates the disks that the description does not name.
    const disks = spec.disks.filter(({ name }) => parts.some((part) => part.name === name));
    directory.description = descriptionOf({ ...request, spec: { ...spec, disks } });
    directory.isRestoring = false;
  }

  return { parts: destinations, commit: () => inOrder(vmId, commit), [Symbol.asyncDispose]: use[Symbol.asyncDispose] };
}
