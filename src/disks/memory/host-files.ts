/** The file system of a simulated host. It has the directories of `qemu/host/vm-directory.ts`, and the files of volumes. */
import type { Clock } from "#base/clock.ts";
import type { VmDescription } from "#model/vm/vm.ts";
import { noSnapshots, type SnapshotRecord } from "../rules/vm-snapshot.ts";
import type { VolumeOwner } from "../rules/vm-volumes.ts";
import type { DiskLabel } from "#runtime/runtime.ts";
import type { StoredDisk } from "#runtime/simulated/simulated-host.ts";
import type { ChangeRecord, NewBaseline, Rest, SenderFiles } from "../ports.ts";
import { type BlockWrite, type DiskData, EMPTY_DATA, rotted, withWrite } from "./disk-data.ts";

export interface DiskState {
  data: DiskData;
  sizeBytes: number;
}

/** Hard links share this object. */
export interface DiskFile extends DiskState {
  readonly id: number;
  syncedData: DiskData;
  /** This count stands for the time of the last change. */
  changes: number;
  isCorrupt?: boolean;
  hasLostSector?: boolean;
  owner?: VolumeOwner;
  /** The keys are tags. */
  readonly snapshots: Map<string, Readonly<DiskState>>;
}

export interface VmDirectory {
  /** A disk has its own name. The names of other files, such as `data.arriving`, contain a dot or a slash. */
  readonly files: Map<string, DiskFile>;
  record: SnapshotRecord;
  label?: DiskLabel | undefined;
  description?: VmDescription | undefined;
  copyDescription?: VmDescription | undefined;
  /** A copy consists of these files. */
  copyFiles?: ReadonlyMap<string, DiskFile> | undefined;
  senderState?: Awaited<ReturnType<SenderFiles["readState"]>>;
  changes?: ChangeRecord | undefined;
  baseline?: StoredBaseline | undefined;
  /** Has the regions of each disk, by its place in the relay's settings. */
  activityLog?: Map<number, Set<number>>;
  rest?: Rest | undefined;
  isSuspended?: boolean;
  isRestoring?: boolean;
}

interface StoredBaseline extends Omit<NewBaseline, "disks"> {
  readonly disks: readonly { readonly name: string; readonly file: DiskFile | undefined }[];
}

export const ROOT = "root";
/** A file system writes its journal after this time at the latest. */
export const JOURNAL_MS = 30_000;

export class HostFiles {
  readonly vms = new Map<string, VmDirectory>();
  /** The keys are `<VM ID>.older/<ID of the set>`. */
  readonly older = new Map<string, VmDirectory>();
  readonly volumes = new Map<string, DiskFile>();
  readonly #clock: Clock;
  #unsynced: { readonly atMs: number; readonly undo: () => void }[] = [];
  #fileCount = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Creates the directory if it is missing. */
  directoryOf(vmId: string): VmDirectory {
    return this.vms.getOrInsertComputed(vmId, () => ({ files: new Map(), record: noSnapshots }));
  }

  olderOf(vmId: string): { readonly id: string; readonly directory: VmDirectory }[] {
    const prefix = `${vmId}.older/`;
    return [...this.older]
      .filter(([path]) => path.startsWith(prefix))
      .map(([path, directory]) => ({ id: path.slice(prefix.length), directory }));
  }

  keptVmIds(): string[] {
    return [...new Set([...this.vms.keys(), ...this.older.keys().map((path) => path.replace(/\.older\/\w+$/, ""))])];
  }

  createFile(sizeBytes: number, data = EMPTY_DATA, snapshots: Iterable<[string, DiskState]> = []): DiskFile {
    const id = ++this.#fileCount;
    return { id, sizeBytes, data, syncedData: data, changes: 0, snapshots: new Map(snapshots) };
  }

  /** The real runtime does not sync most removals, so a power loss can undo them. */
  unlink<T>(folder: Map<string, T>, name: string): boolean {
    const removed = folder.get(name);
    if (removed !== undefined) this.#remember(() => folder.set(name, removed));
    return folder.delete(name);
  }

  /** This change is not synced either. */
  changeRecord<Name extends "description" | "copyFiles" | "senderState" | "changes" | "rest">(
    directory: VmDirectory | undefined,
    name: Name,
    value: VmDirectory[Name],
  ): void {
    if (directory === undefined || directory[name] === value) return;
    const before = directory[name];
    this.#remember(() => (directory[name] = before));
    directory[name] = value;
  }

  #remember(undo: () => void): void {
    this.#unsynced.push({ atMs: this.#clock.monotonicMs(), undo });
  }

  /** As in a file system with a journal, each durable change makes all earlier removals durable. */
  syncJournal(): void {
    this.#unsynced.length = 0;
  }

  losePower(): void {
    const sinceMs = this.#clock.monotonicMs() - JOURNAL_MS;
    for (const { atMs, undo } of this.#unsynced.toReversed()) if (atMs > sinceMs) undo();
    this.#unsynced = [];
    this.#forEachFolder((_path, folder) => folder.forEach((file) => (file.data = file.syncedData)));
  }

  storedDisks(): StoredDisk[] {
    const disks: StoredDisk[] = [];
    this.#forEachFolder((path, folder, record) =>
      folder.forEach((file, name) => disks.push(describeFile(`${path}/${name}`, name, file, folder, record))),
    );
    return disks;
  }

  #forEachFolder(visit: (path: string, folder: Map<string, DiskFile>, record: SnapshotRecord) => void): void {
    for (const directories of [this.vms, this.older])
      directories.forEach(({ files, record }, path) => visit(`vms/${path}`, files, record));
    visit("volumes", this.volumes, noSnapshots);
  }
}

function describeFile(
  path: string,
  name: string,
  file: DiskFile,
  folder: Map<string, DiskFile>,
  record: SnapshotRecord,
): StoredDisk {
  return {
    path,
    fileId: file.id,
    content: file.data.content,
    snapshots: () =>
      record.snapshots
        .filter(({ tag, disks }) => disks.includes(name) && file.snapshots.has(tag))
        .map((snapshot) => snapshot.name),
    destroy: () => void folder.delete(name),
    rot: () => rot(file),
    loseSector: () => void (file.hasLostSector = true),
    corrupt() {
      rot(file);
      file.isCorrupt = true;
    },
  };
}

/** The root disk comes first. */
export function diskNamesOf(directory: VmDirectory | undefined): string[] {
  const names = [...(directory?.files.keys() ?? [])].filter((name) => !/[./]/.test(name)).toSorted();
  return [...names.filter((name) => name === ROOT), ...names.filter((name) => name !== ROOT)];
}

export function lastDescriptionOf(directory: VmDirectory | undefined): VmDescription | undefined {
  return directory?.description ?? directory?.copyDescription;
}

/** A power cut loses the write until the file is synced. */
export function writeFile(file: DiskFile, write: BlockWrite): void {
  file.data = withWrite(file.data, write);
  file.changes++;
}

export function overwriteFile(file: DiskFile, data: DiskData): void {
  file.data = file.syncedData = data;
  file.changes++;
}

export function syncFile(file: DiskFile): void {
  file.syncedData = file.data;
}

function rot(file: DiskFile): void {
  file.data = rotted(file.data);
  file.syncedData = rotted(file.syncedData);
}
