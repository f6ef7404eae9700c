/** Reads a file or a folder of the user, which a guest gets at a path. */
import { createHash, hash } from "node:crypto";
import { lstatSync, readdirSync, readFileSync, readlinkSync, type Stats, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { BlixardError, messageOf } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { createArchiveCipher, type PackedEntry, packEntries } from "#image/formats/mount-archive.ts";
import { digestOfImage } from "#image/manifest.ts";
import {
  costOfEntries,
  MAXIMUM_LISTING_BYTES,
  type MountedEntry,
  parentOf,
  ROOT_OWNER,
  shortenListing,
} from "#model/vm/file-listing.ts";
import {
  type FileArchive,
  type FileMount,
  MAXIMUM_MOUNTED_BYTES,
  MAXIMUM_MOUNTED_FILES,
  PERMISSION_BITS,
  SMALL_MOUNT_BYTES,
  TOO_MUCH_HINT,
  UNKNOWN_SENDER,
} from "#model/vm/vm-files.ts";
import { permissionsOf } from "../local-files.ts";
import { usageError } from "../usage-error.ts";
import { hasNameOfData } from "./mount-text.ts";

export const MOUNT_FORM = "SOURCE:PATH[:ro]";

/** These checksums only choose the lines of a diff. That of the whole mount keeps all its digits. */
const LISTED_CHECKSUM_DIGITS = 8;

const READ_AND_EXECUTE = 0o5;

type FoundEntry = Pick<MountedEntry, "name" | "kind" | "mode" | "owner">;

/**
 * The path may begin with the name of a further program and a colon. Links inside a folder stay links, so nothing outside
 * of it is sent. If the result has an archive, `sendMounts` must send that.
 * @param client is `UID:GID` or `UNKNOWN_SENDER`
 * @throws BlixardError USAGE
 */
export function readMount(text: string, directory = ".", client = ownerOfClient()): FileMount {
  const [, source = "", path = "", access] =
    /^(.+?):((?:[a-z][a-z0-9-]*:)?\/[^:]*)(?::(ro|rw))?$/s.exec(text) ??
    usageError(`"${text}" is not ${MOUNT_FORM}`, "Write it like nginx.conf:/etc/nginx/nginx.conf.");
  const root = resolve(directory, source);
  try {
    if (access === undefined && hasNameOfData(source) && statSync(root).isFile())
      usageError(
        `what the program writes to ${source} would be lost at its next start`,
        "For data, use a volume. Otherwise, add :ro, or :rw for writes that need not last.",
      );
    const [found, readOnly] = [findEntries(root, source), access === "ro"];
    const sender = chooseSender(found, readOnly, client);
    return { path, readOnly, ...(sender && { sender }), ...readContent(root, withOwnersFor(sender, found)) };
  } catch (error) {
    if (error instanceof BlixardError) throw error;
    if (systemCodeOf(error) === "ENOENT" && (error as NodeJS.ErrnoException).path === root)
      usageError(`there is no file or folder ${source}`, "Check the path. For data, use a volume.");
    return usageError(`${source} cannot be read: ${messageOf(error)}`, "Check its permissions.");
  }
}

/** Docker Desktop hides the owners of Windows and macOS from a container. */
function ownerOfClient(): string {
  return process.platform === "linux" ? `${process.getuid?.()}:${process.getgid?.()}` : UNKNOWN_SENDER;
}

/**
 * Returns undefined if the owners make no difference to a program. They are then left out, so that the same files from
 * another checkout restart nothing.
 */
function chooseSender(found: readonly FoundEntry[], isReadOnly: boolean, client: string): string | undefined {
  const isPublic = found.every(({ mode }) => ((mode >> 6) & READ_AND_EXECUTE & ~mode) === 0);
  if (client === UNKNOWN_SENDER) return isPublic && isReadOnly ? undefined : client;
  const isOrdinary = found.every(({ owner = ROOT_OWNER }) => owner === client || owner === ROOT_OWNER);
  return isOrdinary && (client === ROOT_OWNER || (isPublic && isReadOnly)) ? undefined : client;
}

function withOwnersFor(sender: string | undefined, found: readonly FoundEntry[]): readonly FoundEntry[] {
  return sender === undefined || sender === UNKNOWN_SENDER ? found.map(({ owner: _local, ...entry }) => entry) : found;
}

function readContent(root: string, found: readonly FoundEntry[]): Omit<FileMount, "path" | "readOnly"> {
  const fileCount = Math.max(1, found.length - 1);
  const { whole, entries } = describeEntries(root, found);
  if (costOfEntries(entries) + (whole.sizeBytes ?? 0) <= SMALL_MOUNT_BYTES)
    return {
      entries: entries.map((entry) => ({ ...entry, content: readEntry(root, entry).bytes.toString("base64") })),
      fileCount,
    };
  const archive = describeArchive(packFound(root, whole, found));
  return { entries: shortenListing(entries, MAXIMUM_LISTING_BYTES), archive, source: root, fileCount };
}

/** It reads no content, so too much is refused quickly. Each folder comes before what is inside it. */
function findEntries(root: string, source: string): readonly FoundEntry[] {
  const found: FoundEntry[] = [];
  let bytes = 0;
  function add(name: string, facts: Stats): void {
    const kind = facts.isDirectory() ? "folder" : facts.isFile() ? "file" : facts.isSymbolicLink() ? "link" : undefined;
    if (kind === undefined) usageError(`${join(source, name)} is neither a file nor a folder`, "Leave it out.");
    if (kind !== "folder") bytes += facts.size;
    if (bytes > MAXIMUM_MOUNTED_BYTES) usageError(`${source} is too large`, TOO_MUCH_HINT);
    if (found.length > MAXIMUM_MOUNTED_FILES) usageError(`${source} has too many files`, TOO_MUCH_HINT);
    const [mode, owner] = [kind === "link" ? PERMISSION_BITS : permissionsOf(facts), `${facts.uid}:${facts.gid}`];
    found.push({ name, kind, mode, ...(owner !== ROOT_OWNER && { owner }) });
    for (const inner of kind === "folder" ? readdirSync(join(root, name)).toSorted() : [])
      add(name === "" ? inner : `${name}/${inner}`, lstatSync(join(root, name, inner)));
  }
  add("", statSync(root));
  return found;
}

function readEntry(root: string, entry: FoundEntry): PackedEntry {
  const path = join(root, entry.name);
  if (entry.kind === "folder") return { ...entry, bytes: Buffer.alloc(0) };
  return { ...entry, bytes: entry.kind === "file" ? readFileSync(path) : readlinkSync(path, "buffer") };
}

function describeEntries(root: string, found: readonly FoundEntry[]) {
  const children = Map.groupBy(found.slice(1), ({ name }) => parentOf(name));
  const entries: MountedEntry[] = [];
  function describe(entry: FoundEntry): MountedEntry {
    const index = entries.push({ ...entry, content: "" }) - 1;
    const inner = (children.get(entry.name) ?? []).map(describe);
    if (entry.kind === "folder" && inner.length === 0) return { ...entry, content: "" };
    const { bytes } = readEntry(root, entry);
    const ofContent = hash("sha256", entry.kind === "folder" ? JSON.stringify(inner) : bytes);
    // The archive's key follows from the first checksum, so that must cover the owner too. A folder's covers the others.
    const checksum = index === 0 && entry.owner ? hash("sha256", `${entry.owner} ${ofContent}`) : ofContent;
    const sizeBytes = inner.reduce((sum, each) => sum + (each.sizeBytes ?? 0), bytes.length);
    const described = { ...entry, content: "", checksum, sizeBytes };
    entries[index] = index === 0 ? described : { ...described, checksum: checksum.slice(0, LISTED_CHECKSUM_DIGITS) };
    return described;
  }
  return { whole: describe(found[0] as FoundEntry), entries };
}

/** Returns the encrypted archive in pieces of any size. @param whole is the first entry of the mount */
export function packArchive(root: string, whole: WholeEntry, sender: string | undefined): Generator<Buffer> {
  return packFound(root, whole, withOwnersFor(sender, findEntries(root, root)));
}

type WholeEntry = Parameters<typeof createArchiveCipher>[0];

function* packFound(root: string, whole: WholeEntry, found: readonly FoundEntry[]): Generator<Buffer> {
  const cipher = createArchiveCipher(whole);
  for (const piece of packEntries(found.values().map((entry) => readEntry(root, entry)))) yield cipher.update(piece);
}

function describeArchive(pieces: Iterable<Buffer>): FileArchive {
  const sum = createHash("sha256");
  let sizeBytes = 0;
  for (const piece of pieces) {
    sum.update(piece);
    sizeBytes += piece.length;
  }
  const file = { role: "files", sizeBytes, sha256: sum.digest("hex") } as const;
  return { digest: digestOfImage({ files: [file], commandLine: "", guestAgent: false }), sizeBytes };
}
