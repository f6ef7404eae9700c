/**
 * Reads a folder with the data of a program as a tar archive, with its owners, modes, times and links. Names are bytes,
 * because they need not be UTF-8.
 *
 * Docker Desktop hides the owners of Windows and macOS from a container, and Windows has no modes. So an archive from there
 * has a marker, and the guest gives its files to the program (`guest/boot/mounts`).
 */
import type { BigIntStats } from "node:fs";
import { lstat, open, opendir, readdir, readlink, stat } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { unlessMissing } from "#base/system-error.ts";
import { formatTarHeader, TAR_BLOCK_BYTES, type TarHeader, tarPaddingBytes } from "#base/tar-header.ts";
import { BYTES_PER_INODE } from "#disks/rules/volume-growth.ts";
import { readRange } from "../registry/container-archive.ts";

export interface DataFolder {
  readonly archiveBytes: number;
  /** Its files take about this much of a volume, by their blocks or by their number. */
  readonly neededBytes: number;
  /** @throws BlixardError FILE_UNUSABLE before its last piece, if the folder has changed */
  read(): AsyncIterable<Uint8Array>;
}

interface Entry {
  readonly name: Buffer;
  readonly header: Omit<TarHeader, "name">;
  readonly target: Buffer | undefined;
  /** It differs after every change. */
  readonly version: string;
}

const MAXIMUM_ENTRIES = 2_000_000;
const BLOCK_BYTES = 4096;
const MODE_BITS = 0o7777n;
const TYPES = { file: "0", hardLink: "1", link: "2", folder: "5", pipe: "6", longTarget: "K", longName: "L" } as const;
const END = Buffer.alloc(2 * TAR_BLOCK_BYTES);

const UNOWNED_MARKER: Entry = {
  name: Buffer.from("./.blixard-unowned"),
  header: { type: TYPES.file, sizeBytes: 0 },
  target: undefined,
  version: "",
};
/** As in Docker Desktop, each file from Windows can be executed. */
const MODE_FROM_WINDOWS = 0o755;

/** @throws errors of the file system, unless the folder is missing */
export async function hasFiles(folder: string): Promise<boolean> {
  await using listing = await unlessMissing(opendir(folder));
  return listing !== undefined && (await listing.read()) !== null;
}

/** @throws BlixardError FILE_UNUSABLE; errors of the file system; the signal's reason */
export async function openDataFolder(
  folder: string,
  signal: AbortSignal,
  platform: NodeJS.Platform = process.platform,
): Promise<DataFolder> {
  const pathOf = (name: Buffer): Buffer => Buffer.concat([Buffer.from(`${folder}/`), name]);
  const found = await listEntries(pathOf, signal);
  const entries = platform === "linux" ? found : [...found.map((each) => withoutOwner(each, platform)), UNOWNED_MARKER];
  const sumOf = (bytesOf: (entry: Entry) => number): number => entries.reduce((sum, each) => sum + bytesOf(each), 0);
  const paddedBytes = (bytes: number): number => bytes + tarPaddingBytes(bytes);
  return {
    archiveBytes: END.length + sumOf((entry) => headersOf(entry).length + paddedBytes(entry.header.sizeBytes)),
    neededBytes: Math.max(
      sumOf(({ header }) => Math.ceil(header.sizeBytes / BLOCK_BYTES) * BLOCK_BYTES),
      entries.length * BYTES_PER_INODE,
    ),
    async *read() {
      try {
        for (const entry of entries) {
          const { sizeBytes } = entry.header;
          yield headersOf(entry);
          if (sizeBytes === 0) continue;
          await using file = await open(pathOf(entry.name));
          yield* readRange(file, 0, sizeBytes);
          yield Buffer.alloc(tarPaddingBytes(sizeBytes));
        }
      } finally {
        // The parts of a database must be from one moment. A change also explains a file that has become shorter.
        requireSame(folder, found, await listEntries(pathOf, signal));
      }
      yield END;
    },
  };
}

function withoutOwner(entry: Entry, platform: NodeJS.Platform): Entry {
  const header = { ...entry.header, uid: 0, gid: 0 };
  if (platform !== "win32") return { ...entry, header };
  const target = entry.target && Buffer.from(entry.target.toString().replaceAll("\\", "/"));
  return { ...entry, header: { ...header, mode: MODE_FROM_WINDOWS }, target };
}

function requireSame(folder: string, before: readonly Entry[], now: readonly Entry[]): void {
  if (before.length === now.length && before.every(({ version }, index) => version === now[index]?.version)) return;
  throw new BlixardError("FILE_UNUSABLE", `${folder} has changed while it was read`, {
    hint: "Stop the programs that write to it, for example with `docker compose stop`, and run the command again.",
  });
}

/** Each folder comes before what is inside it. Sockets and devices are left out, because they have no data. */
async function listEntries(pathOf: (name: Buffer) => Buffer, signal: AbortSignal): Promise<readonly Entry[]> {
  const entries: Entry[] = [];
  const firstNames = new Map<string, Buffer>();
  async function add(name: Buffer, facts: BigIntStats | undefined): Promise<void> {
    signal.throwIfAborted();
    const ownType = facts && typeOf(facts);
    if (facts === undefined || ownType === undefined) return;
    if (entries.length === MAXIMUM_ENTRIES) throw tooManyFiles();
    const isShared = ownType === TYPES.file && facts.nlink > 1n;
    const first = isShared ? firstNames.getOrInsert(`${facts.dev} ${facts.ino}`, name) : name;
    const type = first === name ? ownType : TYPES.hardLink;
    const header = {
      type,
      sizeBytes: type === TYPES.file ? Number(facts.size) : 0,
      mode: Number(facts.mode & MODE_BITS),
      uid: Number(facts.uid),
      gid: Number(facts.gid),
      timeMs: Math.max(0, Number(facts.mtimeMs)),
    };
    const target = type === TYPES.link ? await readlink(pathOf(name), "buffer") : first === name ? undefined : first;
    entries.push({ name, header, target, version: `${facts.ino} ${facts.size} ${facts.ctimeNs}` });
    const inside = type === TYPES.folder ? await readdir(pathOf(name), "buffer") : [];
    for (const inner of inside.toSorted((left, right) => left.compare(right))) {
      const innerName = Buffer.concat([name, Buffer.from("/"), inner]);
      await add(innerName, await unlessMissing(lstat(pathOf(innerName), { bigint: true })));
    }
  }
  const root = Buffer.from(".");
  await add(root, await stat(pathOf(root), { bigint: true }));
  return entries;
}

function typeOf(facts: BigIntStats): string | undefined {
  if (facts.isFile()) return TYPES.file;
  if (facts.isDirectory()) return TYPES.folder;
  if (facts.isSymbolicLink()) return TYPES.link;
  return facts.isFIFO() ? TYPES.pipe : undefined;
}

/** In GNU's format, entries before the header have the name and the target, of any length. */
function headersOf({ name, header, target }: Entry): Buffer {
  const entryOf = (type: string, text: Buffer): readonly Buffer[] => [
    formatTarHeader({ name: "-", type, sizeBytes: text.length }),
    text,
    Buffer.alloc(tarPaddingBytes(text.length)),
  ];
  return Buffer.concat([
    ...entryOf(TYPES.longName, name),
    ...(target === undefined ? [] : entryOf(TYPES.longTarget, target)),
    formatTarHeader({ ...header, name: "-" }),
  ]);
}

function tooManyFiles(): BlixardError {
  return new BlixardError("FILE_UNUSABLE", `it has more than ${MAXIMUM_ENTRIES} files`, {
    hint: "Begin with an empty volume, and copy the files with `blixard vm cp`.",
  });
}
