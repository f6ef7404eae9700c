/**
 * Files and folders of the user that a container image gets at a path. The settings of the VM contain small ones. Larger
 * ones are an archive in the image store, and the settings only name and describe them. Pure.
 *
 * Mounted files are part of the settings, and large ones only by their checksums. Their content is an archive in the
 * image store, encrypted with a key that follows from these checksums. So releases, going back and `diff` need nothing
 * of their own. The price is that a changed mount is sent whole.
 */
import { formatCount, formatSize } from "#base/quantity.ts";
import { describe, hasControlCharacter, invalid } from "../names.ts";
import { splitTarget } from "../program-names.ts";
import { costOfEntries, ENTRY_KINDS, type MountedEntry, parentOf, shortenListings } from "./file-listing.ts";
import { SYSTEM_PATH } from "./vm-disk.ts";

export interface FileMount {
  /** For a further program, it is `NAME:/path`. */
  readonly path: string;
  readonly readOnly: boolean;
  /**
   * They are sorted by name, so the first is the mounted file or folder itself. Replies have none, and neither have
   * settings that were recovered without the cluster's key.
   */
  readonly entries: readonly MountedEntry[];
  /** With it, the entries have no content, and may leave out what is inside a folder. */
  readonly archive?: FileArchive;
  /**
   * The `UID:GID` of the user who has sent the files. Default: `ROOT_OWNER`. Files keep their owners, as with a bind mount.
   * But those of the sender go to the program's user, unless that is root, because their numbers are an accident of the
   * sender's machine. With `UNKNOWN_SENDER`, that machine has no owners that mean anything in a guest.
   */
  readonly sender?: string;
  /** Only the client that has read the files knows where they are, and how many there are. */
  readonly source?: string;
  readonly fileCount?: number;
}

export interface FileArchive {
  /** Names a version of the image `FILE_ARCHIVES`. */
  readonly digest: string;
  readonly sizeBytes: number;
}

export const UNKNOWN_SENDER = "unknown";
export const MAXIMUM_MOUNTS = 32;
/** Every record of a VM has its settings, and a group has those of several versions. */
const MAXIMUM_INLINE_BYTES = 64 * 1024;
/** A client that makes an archive of every larger mount never exceeds `MAXIMUM_INLINE_BYTES`. */
export const SMALL_MOUNT_BYTES = MAXIMUM_INLINE_BYTES / MAXIMUM_MOUNTS;
/** The guest unpacks them on its root disk, and the smallest one has twice this room and more inodes. */
export const MAXIMUM_MOUNTED_BYTES = 256 * 2 ** 20;
export const MAXIMUM_MOUNTED_FILES = 20_000;
/** An archive also has the names of its files. */
const MAXIMUM_ARCHIVE_BYTES = MAXIMUM_MOUNTED_BYTES + MAXIMUM_MOUNTED_FILES * 4096;
export const PERMISSION_BITS = 0o777;
const RELATIVE_PATH = /^(?=.{1,1000}$)(?!\.\.?(?:\/|$))[^/]+(?:\/(?!\.\.?(?:\/|$))[^/]+)*$/s;
const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/;
const CHECKSUM = /^[0-9a-f]{8,64}$/;
const DIGEST = /^sha256:[0-9a-f]{64}$/;

export const TOO_MUCH_HINT = `A VM may mount ${formatSize(MAXIMUM_MOUNTED_BYTES)} in ${formatCount(MAXIMUM_MOUNTED_FILES)} files and folders. Put more into the image, or on a volume.`;

/** Linux reserves the highest number. */
const isOwner = (text: unknown): text is string =>
  typeof text === "string" &&
  /^(?:0|[1-9]\d{0,9}):(?:0|[1-9]\d{0,9})$/.test(text) &&
  text.split(":").every((id) => Number(id) < 2 ** 32 - 1);

const compare = (left: string, right: string): number => (left < right ? -1 : 1);

/** Sorts them, so that an outer mount comes before an inner one. @throws BlixardError INVALID_ARGUMENT */
export function parseVmFiles(value: unknown, field: string): readonly FileMount[] {
  const mounts = listOf(value, field).map((mount, index) => parseMount(mount, `${field}[${index}]`));
  checkSizes(mounts, field);
  for (const mount of mounts) {
    const isOuter = (other: FileMount): boolean =>
      other.path === mount.path || (mount.path.startsWith(`${other.path}/`) && other.entries[0]?.kind === "file");
    const other = mounts.find((each) => each !== mount && isOuter(each));
    if (other !== undefined) throw invalid(field, `${other.path} is used twice`, "Give each file its own path.");
  }
  return asListedTogether(mounts);
}

function asListedTogether(mounts: readonly FileMount[]): readonly FileMount[] {
  return shortenListings(mounts.toSorted((left, right) => compare(left.path, right.path)));
}

/**
 * A client reads each mount by itself, but the limits are for all mounts of a VM. This checks them before anything is
 * sent, and leaves out the entries that admission would not keep, and that a message has no room for.
 * @throws BlixardError INVALID_ARGUMENT
 */
export function withFittingMounts<T extends { readonly files?: readonly FileMount[] | undefined }>(draft: T): T {
  const { files } = draft;
  if (files === undefined) return draft;
  const count = files.reduce((sum, { fileCount = 0 }) => sum + fileCount, 0);
  if (count > MAXIMUM_MOUNTED_FILES)
    throw invalid("spec.files", `${formatCount(count)} files are too many`, TOO_MUCH_HINT);
  checkSizes(files, "spec.files");
  return { ...draft, files: asListedTogether(files) };
}

function checkSizes(mounts: readonly FileMount[], field: string): void {
  if (mounts.length > MAXIMUM_MOUNTS) {
    throw invalid(field, `${mounts.length} mounts are too many`, `Use at most ${MAXIMUM_MOUNTS}, or mount a folder.`);
  }
  const sumOf = (sizeOf: (mount: FileMount) => number | undefined): number =>
    mounts.reduce((sum, mount) => sum + (sizeOf(mount) ?? 0), 0);
  if (
    sumOf(({ entries }) => entries[0]?.sizeBytes) > MAXIMUM_MOUNTED_BYTES ||
    sumOf(({ archive }) => archive?.sizeBytes) > MAXIMUM_ARCHIVE_BYTES
  )
    throw invalid(field, "the files are too large", TOO_MUCH_HINT);
  if (sumOf(({ archive, entries }) => (archive ? 0 : costOfEntries(entries))) > MAXIMUM_INLINE_BYTES) {
    const hint = `The settings may contain ${formatSize(MAXIMUM_INLINE_BYTES)}. Import larger mounts as archives, as \`blixard\` does.`;
    throw invalid(field, "the files are too large", hint);
  }
}

/** A mount without content gives nothing away, not even through a checksum. */
export function withoutContent<T extends { readonly entries: readonly unknown[] }>(mount: T): T {
  const { archive: _archive, ...others } = mount as T & Pick<FileMount, "archive">;
  return { ...(others as T), entries: [] };
}

function listOf(value: unknown, field: string): readonly Readonly<Record<string, unknown>>[] {
  if (value === undefined) return [];
  if (Array.isArray(value) && value.every((item) => typeof item === "object" && item !== null)) return value;
  throw invalid(field, "this is not a list of files", "Give each with its path and its content.");
}

function isRelativePath(text: unknown): text is string {
  return typeof text === "string" && text.isWellFormed() && !text.includes("\0") && RELATIVE_PATH.test(text);
}

function parseMount(mount: Readonly<Record<string, unknown>>, field: string): FileMount {
  const path = typeof mount["path"] === "string" ? mount["path"].replace(/\/$/, "") : "";
  const { target } = splitTarget(path);
  if (
    !target.startsWith("/") ||
    !isRelativePath(target.slice(1)) ||
    hasControlCharacter(path) ||
    /^\/.*:|:.*:/.test(path)
  ) {
    const hint = "Use an absolute path such as /etc/nginx/nginx.conf.";
    throw invalid(`${field}.path`, `${describe(mount["path"])} is not a path in the guest`, hint);
  }
  if (SYSTEM_PATH.test(target))
    throw invalid(`${field}.path`, `the guest itself needs ${path}`, "Choose another path.");
  const archive = parseArchive(mount["archive"], `${field}.archive`);
  const entries = listOf(mount["entries"], `${field}.entries`)
    .map((entry, index) => parseEntry(entry, archive !== undefined, `${field}.entries[${index}]`))
    .toSorted((left, right) => compare(left.name, right.name));
  // So nothing is ever written through a link.
  const folders = new Set<string>();
  for (const [index, { name, kind }] of entries.entries()) {
    const hasPlace =
      index === 0 ? name === "" && kind !== "link" : folders.has(parentOf(name)) && entries[index - 1]?.name !== name;
    if (!hasPlace) {
      const hint = "Give one file or folder without a name, and each further entry once, inside a folder.";
      throw invalid(`${field}.entries`, `${describe(name)} has no place in ${path}`, hint);
    }
    if (kind === "folder") folders.add(name);
  }
  const { sender } = mount;
  if (sender !== undefined && sender !== UNKNOWN_SENDER && !isOwner(sender))
    throw invalid(`${field}.sender`, `${describe(sender)} is not an owner`, "Give two numbers, such as 1000:1000.");
  return {
    path,
    readOnly: mount["readOnly"] === true,
    entries,
    ...(archive && { archive }),
    ...(sender && { sender }),
  };
}

const isSize = (value: unknown): value is number => Number.isSafeInteger(value) && (value as number) >= 0;

function parseArchive(value: unknown, field: string): FileArchive | undefined {
  if (value === undefined) return undefined;
  const { digest, sizeBytes } = Object(value) as Readonly<Record<string, unknown>>;
  if (typeof digest === "string" && DIGEST.test(digest) && isSize(sizeBytes)) return { digest, sizeBytes };
  throw invalid(field, "this is not a valid archive", "Give the digest and the size that its import has returned.");
}

/** The error leaves out the content, which may have passwords. */
function parseEntry(entry: Readonly<Record<string, unknown>>, isArchived: boolean, field: string): MountedEntry {
  const { name = "", mode, content = "", checksum, sizeBytes, owner } = entry;
  const kind = ENTRY_KINDS.find((each) => each === entry["kind"]);
  const hasMode = typeof mode === "number" && (mode & PERMISSION_BITS) === mode;
  const hasContent = typeof content === "string" && BASE64.test(content);
  if (kind !== undefined && hasMode && hasContent && (name === "" || isRelativePath(name))) {
    const hasChecksum = typeof checksum === "string" && CHECKSUM.test(checksum) && isSize(sizeBytes);
    const fits = isArchived || kind === "folder" ? content === "" : kind === "file" || content !== "";
    if (fits && (hasChecksum || checksum === undefined) && (owner === undefined || isOwner(owner)))
      return { name, kind, mode, content, ...(owner && { owner }), ...(hasChecksum && { checksum, sizeBytes }) };
  }
  const hint =
    "Give a relative name, the kind file, folder or link, a mode up to 0777, maybe an owner such as 999:999, and for a link its target.";
  throw invalid(field, "this is not a valid entry", hint);
}

/** Later mounts replace those at the same path. */
export function mergeMounts(before: readonly FileMount[] = [], after: readonly FileMount[] = []): readonly FileMount[] {
  const paths = new Set(parseVmFiles(after, "spec.files").map(({ path }) => path));
  return [...before.filter(({ path }) => !paths.has(path.replace(/\/$/, ""))), ...after];
}
