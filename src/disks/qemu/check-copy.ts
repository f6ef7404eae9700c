/**
 * Notices that a file of a copy is missing, replaced, truncated or unreadable, also while nothing is written to it. A
 * record beside the disks says which files they are, and how large they have been; a qcow2 file never shrinks by itself. A
 * scrub compares the content.
 */
import { open, readFile } from "node:fs/promises";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { systemCodeOf } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { replaceDurableFile, syncFile } from "#process/durable-file.ts";
import type { VmDirectory } from "#runtime/qemu/host/vm-directory.ts";
import { runQemuImg, type VmFiles } from "./confined-qemu-img.ts";
import { driveErrorOf } from "./probe-drive.ts";
import { diskFileName, QCOW2_MAGIC } from "./vm-disks.ts";

export interface FileIdentity {
  readonly inode: string;
  /** A new file often gets the inode of a deleted one. Empty: the file system does not tell. */
  readonly birthNs: string;
}

interface CopyFile extends FileIdentity {
  readonly name: string;
  readonly sizeBytes: number;
  readonly uid: number;
  readonly isUsable: boolean;
  readonly isQcow2: boolean;
}

/** Exit code of `qemu-img check`. It has another one for unused clusters, which each crash can leave. */
const CORRUPT = 2;

/** The copy consists of these files from now on. @returns the other files that it had */
export async function recordCopy(directory: VmDirectory, names: readonly string[]): Promise<readonly string[]> {
  const recorded = (await readRecord(directory)) ?? [];
  const describe = async (name: string) => recorded.find((file) => file.name === name) ?? inspect(directory, name);
  const files = await Promise.all(names.map(describe));
  if (!isDeepStrictEqual(files, recorded)) await writeRecord(directory, files);
  return recorded.map(({ name }) => name).filter((name) => !names.includes(name));
}

/** Call this before a change that may make the files smaller. The next check records their sizes again. */
export async function forgetSizes(directory: VmDirectory): Promise<void> {
  const recorded = await readRecord(directory);
  if (recorded === undefined) return;
  await replaceDurableFile(directory.copyFiles, JSON.stringify(recorded.map((file) => ({ ...file, sizeBytes: 0 }))));
}

/** Returns what is wrong with the copy, or undefined. Without a record, it notices only a missing directory. */
export async function checkCopy(directory: VmDirectory, onlyDisks?: readonly string[]): Promise<string | undefined> {
  const recorded = await readRecord(directory);
  if (recorded === undefined) {
    const isThere = await succeeds(open(directory.guest).then((handle) => handle.close()));
    return isThere ? undefined : `${directory.guest} is missing`;
  }
  const files: CopyFile[] = [];
  for (const known of select(recorded, onlyDisks)) {
    const file = await inspect(directory, known.name).catch((error: unknown) => systemCodeOf(error) ?? "unknown");
    // These say nothing about the file.
    if (file === "EMFILE" || file === "ENFILE" || file === "ENOMEM") return undefined;
    const path = join(directory.guest, known.name);
    if (typeof file === "string") return `${path} ${file === "ENOENT" ? "is missing" : `cannot be read (${file})`}`;
    const damage = findDamage(known, file);
    if (damage !== undefined) return `${path} ${damage}`;
    files.push({ ...known, sizeBytes: file.sizeBytes });
  }
  const hasGrown = files.some(({ sizeBytes }, index) => sizeBytes !== recorded[index]?.sizeBytes);
  // On a full disk, the earlier sizes still serve.
  if (hasGrown && onlyDisks === undefined) await succeeds(writeRecord(directory, files));
  return undefined;
}

/**
 * Returns what is wrong with the tables of the files. Nobody may write to them meanwhile. A file may have lost what it
 * got after the last record. QEMU would open it and read zeros.
 * @throws as `runQemuImg`
 */
export async function checkTables(files: VmFiles, onlyDisks?: readonly string[]): Promise<string | undefined> {
  const check = async ({ name }: CopyFile): Promise<string | undefined> => {
    const damage = await findTableDamage(files, name);
    return damage && `${join(files.directory.guest, name)} ${damage}`;
  };
  // A failover waits for this, so all disks are checked at the same time.
  const damages = await Promise.all(select((await readRecord(files.directory)) ?? [], onlyDisks).map(check));
  return damages.find((damage) => damage !== undefined);
}

/** Implements `Runtime.checkDisks`. @throws as `runQemuImg` */
export async function checkDisks(files: VmFiles, disks: readonly string[]): Promise<string | undefined> {
  const check = async (disk: string): Promise<string | undefined> => {
    const name = diskFileName(disk);
    const damage = (await whyNotWritable(join(files.directory.guest, name))) ?? (await findTableDamage(files, name));
    return damage && `the file of disk ${disk} ${damage}`;
  };
  return (await Promise.all(disks.map(check))).find((damage) => damage !== undefined);
}

/** The check of the tables only reads, and so passes for a file that the hypervisor could not open. */
async function whyNotWritable(path: string): Promise<string | undefined> {
  try {
    await (await open(path, "r+")).close();
    return undefined;
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return "is missing";
    const { message } = driveErrorOf(error) ?? {};
    return message && `cannot be opened (${message})`;
  }
}

async function findTableDamage(files: VmFiles, name: string): Promise<string | undefined> {
  const { code, stderr } = await runQemuImg(files, ["check", "-q", "-U"], name);
  if (code === CORRUPT) return "is corrupt";
  return stderr.includes("Could not open") ? "cannot be opened as a disk" : undefined;
}

function select(files: readonly CopyFile[], onlyDisks: readonly string[] | undefined): readonly CopyFile[] {
  return files.filter(({ name }) => onlyDisks?.map(diskFileName).includes(name) ?? true);
}

/** After a power failure, no file may be smaller than its record says. */
async function writeRecord({ guest, copyFiles }: VmDirectory, files: readonly CopyFile[]): Promise<void> {
  await Promise.all(files.map(({ name }) => syncFile(join(guest, name))));
  await replaceDurableFile(copyFiles, JSON.stringify(files));
}

export function isSameFile(known: FileIdentity, file: FileIdentity): boolean {
  const isYounger = known.birthNs !== "" && file.birthNs !== "" && known.birthNs !== file.birthNs;
  return file.inode === known.inode && !isYounger;
}

export async function identifyFile(directory: VmDirectory, name: string): Promise<FileIdentity> {
  const { inode, birthNs } = await inspect(directory, name);
  return { inode, birthNs };
}

function findDamage(known: CopyFile, file: CopyFile): string | undefined {
  if (!isSameFile(known, file)) return "was replaced";
  if (file.sizeBytes < known.sizeBytes) return "was truncated";
  if (!file.isQcow2) return "was overwritten";
  return file.isUsable && file.uid === known.uid ? undefined : "has another owner or other permissions";
}

async function inspect({ guest }: VmDirectory, name: string): Promise<CopyFile> {
  await using file = await open(join(guest, name), "r");
  const { ino, birthtimeNs, ctimeNs, size, uid, mode } = await file.stat({ bigint: true });
  const { buffer } = await file.read(Buffer.alloc(4), 0, 4, 0);
  return {
    name,
    inode: String(ino),
    // Without a time of birth, Node.js gives that of the last change, or 0.
    birthNs: birthtimeNs === ctimeNs || birthtimeNs === 0n ? "" : String(birthtimeNs),
    sizeBytes: Number(size),
    uid: Number(uid),
    isUsable: (mode & 0o600n) === 0o600n,
    isQcow2: buffer.readUInt32BE(0) === QCOW2_MAGIC,
  };
}

async function readRecord({ copyFiles }: VmDirectory): Promise<readonly CopyFile[] | undefined> {
  try {
    return JSON.parse(await readFile(copyFiles, "utf8")) as readonly CopyFile[];
  } catch {
    return undefined;
  }
}
