/**
 * The entries of a mount tell a user which files differ between two settings. An archive may have more than the settings
 * can list. A folder is then listed without what is inside it, and its checksum shows whether that differs. Pure.
 */

export interface MountedEntry {
  /** The path below the mount. It is empty for the mounted file or folder itself. */
  readonly name: string;
  readonly kind: (typeof ENTRY_KINDS)[number];
  readonly mode: number;
  /** `UID:GID`. Default: `ROOT_OWNER`. */
  readonly owner?: string;
  /** The bytes of a file, or the target of a symbolic link, in base64. */
  readonly content: string;
  /** It changes with the content, which for a folder is all inside it. An empty folder has none. */
  readonly checksum?: string;
  /** Entries with a checksum have the size of their content. */
  readonly sizeBytes?: number;
}

export const ROOT_OWNER = "0:0";
export const ENTRY_KINDS = ["file", "folder", "link"] as const;

interface ListedMount {
  readonly path: string;
  readonly readOnly: boolean;
  readonly entries: readonly MountedEntry[];
  readonly archive?: object;
}

/** The archives of a VM share this much of its settings, which is enough for about 700 files. */
export const MAXIMUM_LISTING_BYTES = 32 * 1024;
/** An entry takes about this much besides its texts. */
const ENTRY_BYTES = 16;
const MAXIMUM_DESCRIBED_CHANGES = 20;

export function parentOf(name: string): string {
  return name.slice(0, Math.max(0, name.lastIndexOf("/")));
}

function decodedBytesOf(base64: string): number {
  return Math.floor((base64.replace(/=+$/, "").length * 3) / 4);
}

/** Returns how much of the settings they take. */
export function costOfEntries(entries: readonly MountedEntry[]): number {
  const encoder = new TextEncoder();
  return entries.reduce(
    (sum, { name, content, checksum = "", owner = "" }) =>
      sum + ENTRY_BYTES + encoder.encode(name).length + checksum.length + owner.length + decodedBytesOf(content),
    0,
  );
}

/** Lists folders from the top, each wholly or not at all. The order of the entries stays. */
export function shortenListing(entries: readonly MountedEntry[], maximumBytes: number): readonly MountedEntry[] {
  const children = Map.groupBy(entries.slice(1), ({ name }) => parentOf(name));
  const listed = new Set(entries.slice(0, 1));
  let leftBytes = maximumBytes - costOfEntries([...listed]);
  for (const { name } of listed) {
    const inner = children.get(name) ?? [];
    const bytes = costOfEntries(inner);
    if (bytes > leftBytes) continue;
    leftBytes -= bytes;
    for (const entry of inner) listed.add(entry);
  }
  return entries.filter((entry) => listed.has(entry));
}

/** Each archive gets an equal share of `MAXIMUM_LISTING_BYTES`, and what shorter listings leave of theirs. */
export function shortenListings<T extends ListedMount>(mounts: readonly T[]): readonly T[] {
  const archived = mounts
    .filter(({ archive }) => archive !== undefined)
    .toSorted((left, right) => costOfEntries(left.entries) - costOfEntries(right.entries));
  const shortened = new Map<T, T>();
  let leftBytes = MAXIMUM_LISTING_BYTES;
  for (const [index, mount] of archived.entries()) {
    const entries = shortenListing(mount.entries, leftBytes / (archived.length - index));
    leftBytes -= costOfEntries(entries);
    shortened.set(mount, { ...mount, entries });
  }
  return mounts.map((mount) => shortened.get(mount) ?? mount);
}

interface ListedFile extends MountedEntry {
  readonly readOnly: boolean;
  /** It is a folder with entries that are not listed. */
  readonly isClosed: boolean;
}

function listByPath(mounts: readonly ListedMount[]): ReadonlyMap<string, ListedFile> {
  const files = mounts.flatMap(({ path, readOnly, entries }) => {
    const parents = new Set(entries.slice(1).map(({ name }) => parentOf(name)));
    return entries.map((entry) => {
      const { name, kind, checksum } = entry;
      const isClosed = kind === "folder" && checksum !== undefined && !parents.has(name);
      return [
        name === "" ? path : `${path}/${name}`,
        { ...entry, readOnly: readOnly && name === "", isClosed },
      ] as const;
    });
  });
  return new Map(files);
}

function isInClosedFolder(files: ReadonlyMap<string, ListedFile>, path: string): boolean {
  const parent = parentOf(path);
  return parent !== "" && (files.get(parent)?.isClosed ?? isInClosedFolder(files, parent));
}

function describeDifferences(one: ListedFile, other: ListedFile): readonly string[] {
  const contentOf = ({ checksum, content }: ListedFile): string => checksum ?? content;
  const sizeOf = ({ sizeBytes, content }: ListedFile): number => sizeBytes ?? decodedBytesOf(content);
  // The entries of an open folder have their own lines.
  const isCompared = one.kind !== "folder" || other.kind !== "folder" || one.isClosed || other.isClosed;
  // The checksum of a whole mount also covers its owner.
  const hidesContent =
    one.name === "" && one.owner !== other.owner && one.content === other.content && sizeOf(one) === sizeOf(other);
  return [
    one.kind !== other.kind && `${one.kind} → ${other.kind}`,
    isCompared &&
      contentOf(one) !== contentOf(other) &&
      !hidesContent &&
      `other content, ${sizeOf(one)} → ${sizeOf(other)} bytes`,
    one.mode !== other.mode && `mode ${one.mode.toString(8)} → ${other.mode.toString(8)}`,
    one.owner !== other.owner && `owner ${one.owner ?? ROOT_OWNER} → ${other.owner ?? ROOT_OWNER}`,
    one.readOnly !== other.readOnly && (other.readOnly ? "read-only" : "writable"),
  ].filter((part) => part !== false);
}

/** Returns a line for each file that differs. Their content is never shown. */
export function describeFileChanges(before: readonly ListedMount[], after: readonly ListedMount[]): readonly string[] {
  const [old, next] = [listByPath(before), listByPath(after)];
  const lines = [...new Set([...old.keys(), ...next.keys()])].toSorted().flatMap((path) => {
    const [one, other] = [old.get(path), next.get(path)];
    if (one !== undefined && other !== undefined) {
      const differences = describeDifferences(one, other);
      return differences.length === 0 ? [] : `${path}: ${differences.join(", ")}`;
    }
    const isUnknown = (one ?? other)?.name !== "" && isInClosedFolder(one === undefined ? old : next, path);
    return isUnknown ? [] : `${path} is ${one === undefined ? "added" : "removed"}`;
  });
  const rest = lines.length - MAXIMUM_DESCRIBED_CHANGES;
  return rest > 0 ? [...lines.slice(0, MAXIMUM_DESCRIBED_CHANGES), `and ${rest} more`] : lines;
}
