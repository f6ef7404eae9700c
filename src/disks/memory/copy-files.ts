/** The files of copies whose guest runs on another host, as in `disks/qemu/copy-files.ts` and `disks/qemu/check-copy.ts`. */
import { BlixardError } from "#base/errors.ts";
import { findDisputedDisks, type SnapshotRecord, withDiskTags } from "../rules/vm-snapshot.ts";
import { copiedDisksOf, guestSpecOf, hasArrived, volumeDisksOf } from "../rules/vm-volumes.ts";
import type { CopyFiles } from "../protocol/copy-server.ts";
import { incomingName, type SessionAnswer, type SessionRequest } from "../protocol/copy-session.ts";
import { descriptionOf } from "../qemu/vm-description.ts";
import type { CopyRequest } from "#runtime/runtime.ts";
import { type DiskFile, lastDescriptionOf, overwriteFile, ROOT, type VmDirectory } from "./host-files.ts";
import type { Daemon } from "#runtime/simulated/daemon.ts";
import { type Host, requireUsable } from "#runtime/simulated/host-state.ts";
import { describeFile } from "./sessions.ts";
import { changeFiles } from "./snapshots.ts";
import { ensureDisks, planDisks } from "./vm-disks.ts";
import { adoptStaged } from "./volumes.ts";

interface KeptCopy {
  readonly vmId: string;
  readonly names: readonly string[];
}

export function createCopyFiles(daemon: Daemon): CopyFiles {
  const { host } = daemon;
  return {
    async prepare(request, signal) {
      const copy = { vmId: request.vmId, names: await prepareFiles(daemon, request, signal) };
      await dropOtherFiles(daemon, copy, request);
      return (...asked) => daemon.wait("call").then(() => answer(daemon, copy, ...asked));
    },
    findDamage: (vmId, onlyDisks) => daemon.wait("call").then(() => findDamage(host, vmId, onlyDisks)),
    endWrites: (vmId) => daemon.wait("call").then(() => void host.copyServers.delete(vmId)),
    forgetFiles: async (vmId) => host.files.unlinkRecord(host.files.vms.get(vmId), "copyFiles"),
  };
}

function findDamage(
  { files, endsWithDaemon = false }: Host,
  vmId: string,
  onlyDisks?: readonly string[],
): string | undefined {
  const directory = files.vms.get(vmId);
  if (directory === undefined) return endsWithDaemon ? undefined : `vms/${vmId} is missing`;
  for (const [name, known] of directory.copyFiles ?? []) {
    if (onlyDisks?.includes(name) === false) continue;
    const file = directory.files.get(name);
    if (file !== known) return `vms/${vmId}/${name} ${file === undefined ? "is missing" : "was replaced"}`;
    if (file.isCorrupt === true) return `vms/${vmId}/${name} was overwritten`;
  }
  return undefined;
}

async function prepareFiles(daemon: Daemon, request: CopyRequest, signal: AbortSignal): Promise<readonly string[]> {
  const { files, guests, onEvent } = daemon.host;
  const { vmId, image, spec, rootResetTimeMs = 0 } = request;
  const copied = { ...request, spec: { ...spec, disks: copiedDisksOf(spec) } };
  const names = planDisks(copied).map(({ name }) => name);
  await daemon.beforeChange();
  if (guests.get(vmId)?.hasBegun === true && guests.get(vmId)?.hasLeft === false) {
    onEvent({ kind: "misused", message: `the disks of VM ${vmId} become a copy while it runs` });
  }
  const directory = files.directoryOf(vmId);
  directory.copyDescription = descriptionOf({ ...request, spec: guestSpecOf(spec) });
  await daemon.wait("file");
  files.unlinkRecord(directory, "description");
  for (const disk of volumeDisksOf(spec).filter(hasArrived)) await adoptStaged(daemon, vmId, disk);
  // A new copy begins as a clone of the newest older disks.
  const seeds = (request.seedSetIds ?? []).flatMap((id) => files.older.get(`${vmId}.older/${id}`) ?? []);
  for (const older of request.hasDisks ? [] : seeds) {
    const was = lastDescriptionOf(older);
    const hasSameRoot = was?.imageDigest === image.digest && (was.rootResetTimeMs ?? 0) === rootResetTimeMs;
    for (const name of names) {
      const file = older.files.get(name);
      if (file === undefined || file.isCorrupt === true || directory.files.has(name)) continue;
      if (name === ROOT && !hasSameRoot) continue;
      await daemon.beforeChange(signal);
      directory.files.set(name, files.createFile(file.sizeBytes, file.content, file.snapshots));
    }
  }
  await ensureDisks(daemon, copied, ({ name, isPersistent }) => isPersistent || name === ROOT, signal);
  return names;
}

/** These are the files of volumes that the VM has given up, or that no longer arrive. */
async function dropOtherFiles(daemon: Daemon, copy: KeptCopy, { vmId, spec }: CopyRequest): Promise<void> {
  const { files, onEvent } = daemon.host;
  await daemon.beforeChange();
  const directory = files.directoryOf(vmId);
  const before = directory.copyFiles ?? new Map<string, DiskFile>();
  directory.copyFiles = new Map(
    copy.names.map((name) => [name, before.get(name) ?? openFile(daemon.host, copy, name)]),
  );
  const isArriving = (name: string): boolean => spec.disks.some((disk) => disk.name === name && !hasArrived(disk));
  for (const name of directory.files.keys()) {
    const [, volume] = /^(.+)\.(?:incoming|arriving)$/.exec(name) ?? [];
    const isOver = volume === undefined ? before.has(name) && !copy.names.includes(name) : !isArriving(volume);
    if (!isOver) continue;
    await daemon.beforeChange();
    directory.files.delete(name);
    directory.record = withDiskTags(directory.record, name, []);
    onEvent({ kind: "erased", what: `vms/${vmId}/${name}` });
  }
}

function openFiles(host: Host, copy: KeptCopy): Map<string, DiskFile> {
  return new Map(copy.names.map((name) => [name, openFile(host, copy, name)]));
}

function openFile({ files }: Host, { vmId, names }: KeptCopy, name: string): DiskFile {
  const isKnown = names.includes(name) || name.endsWith(incomingName(""));
  return requireUsable(isKnown ? files.vms.get(vmId)?.files.get(name) : undefined, name);
}

async function answer(daemon: Daemon, copy: KeptCopy, request: SessionRequest, data: Buffer): Promise<SessionAnswer> {
  const { host } = daemon;
  const { vmId } = copy;
  if (request.kind === "reset" || request.kind === "resize" || request.kind === "snapshot") {
    host.copyServers.delete(vmId);
    const damage = request.kind === "reset" ? undefined : findDamage(host, vmId);
    if (damage !== undefined) throw new BlixardError("DISK_MISSING", damage);
  }
  const inspect = (name: string) => describeFile(name, openFile(host, copy, name));
  const folder = host.files.directoryOf(vmId).files;
  switch (request.kind) {
    case "reset":
      return { disks: copy.names.map(inspect) };
    case "expect":
      await daemon.beforeGrowth();
      folder.getOrInsertComputed(incomingName(request.disk), () => host.files.createFile(request.sizeBytes));
      return { disks: [inspect(incomingName(request.disk))] };
    case "stage":
      await daemon.beforeChange();
      folder.set(`${request.disk}.arriving`, openFile(host, copy, incomingName(request.disk)));
      folder.delete(incomingName(request.disk));
      return {};
    case "resize":
      openFile(host, copy, request.disk).sizeBytes = request.sizeBytes;
      return {};
    case "snapshot":
      for (const name of request.disks) openFile(host, copy, name);
      await changeFiles(daemon, vmId, request.disks, request.action, request.tag);
      return {};
    case "record":
      await daemon.beforeChange();
      keepRecord(host.files.directoryOf(vmId), JSON.parse(data.toString()) as SnapshotRecord);
      return {};
    case "ticket": {
      const file = openFile(host, copy, request.disk);
      file.sizeBytes = Math.max(file.sizeBytes, request.sizeBytes);
      // The last permission is for all disks, because a guest writes to all of them at one moment.
      const key = `${host.clock.now()}-${host.nextNumber()}`;
      host.copyServers.set(vmId, { key, files: openFiles(host, copy) });
      return { ticket: { port: 0, key } };
    }
    case "windows":
    case "hash":
      return { data: Buffer.from(String(openFile(host, copy, request.disk).content)) };
    case "write":
      await daemon.beforeGrowth();
      overwriteFile(openFile(host, copy, request.disk), Number(data.toString()));
      host.onEvent({ kind: "erased", what: `vms/${vmId}/${request.disk}` });
      return {};
  }
}

function keepRecord(directory: VmDirectory, received: SnapshotRecord): void {
  let record = received;
  for (const name of findDisputedDisks(directory.record, received))
    record = withDiskTags(record, name, [...(directory.files.get(name)?.snapshots.keys() ?? [])]);
  directory.record = record;
}
