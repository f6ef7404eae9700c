/** Files and folders of the user that a container image gets at a path. The settings of the VM contain them. Pure. */
import { formatSize } from "#base/quantity.ts";
import { hasSameContent } from "#base/same-content.ts";
import { describe, hasControlCharacter, invalid } from "../names.ts";
import { splitTarget } from "../program-names.ts";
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
}

export interface MountedEntry {
  /** The path below the mount. It is empty for the mounted file or folder itself. */
  readonly name: string;
  readonly kind: (typeof KINDS)[number];
  readonly mode: number;
  /** The bytes of a file, or the target of a symbolic link, in base64. */
  readonly content: string;
}

const KINDS = ["file", "folder", "link"] as const;
export const MAXIMUM_MOUNTS = 32;
/** Every record of a VM has its settings, and a group has those of several versions. */
export const MAXIMUM_MOUNTED_BYTES = 64 * 1024;
/** An entry takes about this much besides its name and its content. */
const ENTRY_BYTES = 16;
export const PERMISSION_BITS = 0o777;
const RELATIVE_PATH = /^(?=.{1,1000}$)(?!\.\.?(?:\/|$))[^/]+(?:\/(?!\.\.?(?:\/|$))[^/]+)*$/s;
const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/;

export const TOO_MUCH_HINT = `All files of a VM may have ${formatSize(MAXIMUM_MOUNTED_BYTES)} together. Put larger ones into the image.`;

export function sizeOfContent({ content }: Pick<MountedEntry, "content">): number {
  return Math.floor((content.replace(/=+$/, "").length * 3) / 4);
}

/** Returns how much of `MAXIMUM_MOUNTED_BYTES` it takes. */
export function costOfEntry(entry: MountedEntry): number {
  return ENTRY_BYTES + new TextEncoder().encode(entry.name).length + sizeOfContent(entry);
}

const compare = (left: string, right: string): number => (left < right ? -1 : 1);

/** Sorts them, so that an outer mount comes before an inner one. @throws BlixardError INVALID_ARGUMENT */
export function parseVmFiles(value: unknown, field: string): readonly FileMount[] {
  const mounts = listOf(value, field).map((mount, index) => parseMount(mount, `${field}[${index}]`));
  if (mounts.length > MAXIMUM_MOUNTS) {
    throw invalid(field, `${mounts.length} mounts are too many`, `Use at most ${MAXIMUM_MOUNTS}, or mount a folder.`);
  }
  const bytes = mounts.flatMap(({ entries }) => entries).reduce((sum, entry) => sum + costOfEntry(entry), 0);
  if (bytes > MAXIMUM_MOUNTED_BYTES) throw invalid(field, "the files are too large", TOO_MUCH_HINT);
  for (const mount of mounts) {
    const isOuter = (other: FileMount): boolean =>
      other.path === mount.path || (mount.path.startsWith(`${other.path}/`) && other.entries[0]?.kind === "file");
    const other = mounts.find((each) => each !== mount && isOuter(each));
    if (other !== undefined) throw invalid(field, `${other.path} is used twice`, "Give each file its own path.");
  }
  return mounts.toSorted((left, right) => compare(left.path, right.path));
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
  const entries = listOf(mount["entries"], `${field}.entries`)
    .map((entry, index) => parseEntry(entry, `${field}.entries[${index}]`))
    .toSorted((left, right) => compare(left.name, right.name));
  // So nothing is ever written through a link.
  const folders = new Set<string>();
  for (const [index, { name, kind }] of entries.entries()) {
    const parent = name.slice(0, Math.max(0, name.lastIndexOf("/")));
    const hasPlace =
      index === 0 ? name === "" && kind !== "link" : folders.has(parent) && entries[index - 1]?.name !== name;
    if (!hasPlace) {
      const hint = "Give one file or folder without a name, and each further entry once, inside a folder.";
      throw invalid(`${field}.entries`, `${describe(name)} has no place in ${path}`, hint);
    }
    if (kind === "folder") folders.add(name);
  }
  return { path, readOnly: mount["readOnly"] === true, entries };
}

/** The error leaves out the content, which may have passwords. */
function parseEntry({ name = "", mode, content = "", ...entry }: Readonly<Record<string, unknown>>, field: string) {
  const kind = KINDS.find((each) => each === entry["kind"]);
  const hasMode = typeof mode === "number" && (mode & PERMISSION_BITS) === mode;
  const hasContent = typeof content === "string" && BASE64.test(content);
  if (kind !== undefined && hasMode && hasContent && (name === "" || isRelativePath(name))) {
    if (kind === "file" || (kind === "folder") === (content === "")) return { name, kind, mode, content };
  }
  const hint = "Give a relative name, the kind file, folder or link, a mode up to 0777, and for a link its target.";
  throw invalid(field, "this is not a valid entry", hint);
}

/** Later mounts replace those at the same path. */
export function mergeMounts(before: readonly FileMount[] = [], after: readonly FileMount[] = []): readonly FileMount[] {
  const paths = new Set(parseVmFiles(after, "spec.files").map(({ path }) => path));
  return [...before.filter(({ path }) => !paths.has(path.replace(/\/$/, ""))), ...after];
}

const MAXIMUM_DESCRIBED_CHANGES = 20;

/** Returns a line for each file that differs. Their content is never shown. */
export function describeFileChanges(before: readonly FileMount[], after: readonly FileMount[]): readonly string[] {
  const byPath = (mounts: readonly FileMount[]) =>
    new Map(
      mounts.flatMap(({ path, readOnly, entries }) =>
        entries.map(({ name, ...entry }) => {
          return [name === "" ? path : `${path}/${name}`, { ...entry, readOnly: readOnly && name === "" }] as const;
        }),
      ),
    );
  const [old, next] = [byPath(before), byPath(after)];
  const lines = [...new Set([...old.keys(), ...next.keys()])].toSorted().flatMap((path) => {
    const [one, other] = [old.get(path), next.get(path)];
    if (one === undefined || other === undefined) return `${path} is ${one === undefined ? "added" : "removed"}`;
    if (hasSameContent(one, other)) return [];
    const parts = [
      one.kind !== other.kind && `${one.kind} → ${other.kind}`,
      one.content !== other.content && `other content, ${sizeOfContent(one)} → ${sizeOfContent(other)} bytes`,
      one.mode !== other.mode && `mode ${one.mode.toString(8)} → ${other.mode.toString(8)}`,
      one.readOnly !== other.readOnly && (other.readOnly ? "read-only" : "writable"),
    ];
    return `${path}: ${parts.filter(Boolean).join(", ")}`;
  });
  const rest = lines.length - MAXIMUM_DESCRIBED_CHANGES;
  return rest > 0 ? [...lines.slice(0, MAXIMUM_DESCRIBED_CHANGES), `and ${rest} more`] : lines;
}
