/**
 * No program finds other data than it had, unless the user said so. `compareData` is the one place that decides whether
 * it would. Pure.
 *
 * Comparing the lists of volumes is not enough. With the same volume one folder higher, a database finds an empty folder,
 * and a new mount inside of a volume hides a part of it. So this asks for each path what is behind it.
 */
import { MAIN_PROGRAM, splitTarget } from "../program-names.ts";
import { parseTmpfs } from "./container-options.ts";
import { mountsOfDisk, namedVolumes, SYSTEM_PATH, type VolumeMount } from "./vm-disk.ts";
import type { VmSpecValues } from "./vm-fields.ts";
import { mountsOfProgram } from "./vm-programs.ts";

/** The main program of a VM mounts all its volumes. It gets those here that only other programs use. */
export const FOREIGN_VOLUMES = "/.volumes";
/** Many images of programs without data declare these, to keep their writes out of the container's layer. */
const TEMPORARY_PATH = /^\/(?:tmp|run|var\/(?:run|tmp|cache))(?:\/|$)/;

export interface Storage {
  /** A disk belongs to its VM. */
  readonly kind: "volume" | "disk";
  readonly name: string;
}

export interface DataMount {
  /** Undefined: the guest gets a plain disk. */
  readonly path: string | undefined;
  /** Undefined: what is written there does not last. */
  readonly storage: Storage | undefined;
  /** The path leads to this folder of the storage. Default: to its top. */
  readonly subpath?: string | undefined;
}

export interface DataProgram {
  /** It stays the same when the program moves to another VM, group or job. */
  readonly id: string;
  /** Identifies the VM, the group or the job that runs it. */
  readonly host: string;
  readonly mounts: readonly DataMount[];
}

export interface DataPlace extends Storage {
  /** The path leads to this folder of the storage. Empty: to its top. */
  readonly folder: string;
}

export interface DataChange<Program> {
  readonly before: Program;
  readonly after: Program;
  readonly path: string | undefined;
  readonly had: DataPlace;
  /** Undefined: the program finds no lasting data there. */
  readonly gets: DataPlace | undefined;
}

/** A program that begins or ends finds no other data. Neither does one that gets a volume where it had none. */
export function compareData<Program extends DataProgram>(
  before: readonly Program[],
  after: readonly Program[],
): readonly DataChange<Program>[] {
  const keyOf = ({ id, host }: Program): string => `${id} ${host}`;
  const running = new Set(before.map(keyOf));
  const staying = new Map(after.map((program) => [keyOf(program), program]));
  const arriving = new Map(after.filter((each) => !running.has(keyOf(each))).map((each) => [each.id, each]));
  return before.flatMap((program) => {
    const successor = staying.get(keyOf(program)) ?? arriving.get(program.id);
    return successor === undefined ? [] : [...comparePaths(program, successor), ...comparePlain(program, successor)];
  });
}

function comparePaths<Program extends DataProgram>(before: Program, after: Program): readonly DataChange<Program>[] {
  const paths = new Set([...before.mounts, ...after.mounts].flatMap(({ path }) => path ?? []));
  return [...paths].toSorted().flatMap((path) => {
    const [had, gets] = [placeAt(before, path), placeAt(after, path)];
    if (had === undefined || (isSameStorage(had, gets) && had.folder === gets?.folder)) return [];
    return { before, after, path, had, gets };
  });
}

/** A guest finds a plain disk by its name, or takes whichever it has. */
function comparePlain<Program extends DataProgram>(before: Program, after: Program): readonly DataChange<Program>[] {
  const plainOnlyIn = ({ mounts }: Program, other: Program): readonly DataPlace[] =>
    mounts.flatMap(({ path, storage }) =>
      path === undefined && storage && !other.mounts.some((mount) => isSameStorage(storage, mount.storage))
        ? { ...storage, folder: "" }
        : [],
    );
  const [gets] = plainOnlyIn(after, before);
  return plainOnlyIn(before, after).map((had) => ({ before, after, path: undefined, had, gets }));
}

function placeAt({ mounts }: DataProgram, wanted: string): DataPlace | undefined {
  const around = mounts.flatMap(({ path, ...mount }) => (path && isWithin(wanted, path) ? { ...mount, path } : []));
  const [innermost] = around.toSorted((left, right) => right.path.length - left.path.length);
  if (innermost?.storage === undefined) return undefined;
  const folder = [innermost.subpath, wanted.slice(innermost.path.length + 1)].filter(Boolean).join("/");
  return { ...innermost.storage, folder };
}

export function isSameStorage(one: Storage, other: Storage | undefined): boolean {
  return one.kind === other?.kind && one.name === other.name;
}

export function isWithin(inner: string, outer: string): boolean {
  return `${inner}/`.startsWith(`${outer}/`);
}

type MountSettings = Partial<
  Pick<VmSpecValues, "volumes" | "borrowedVolumes" | "disks" | "tmpfs" | "programs" | "files">
>;

/** The keys are the names of the programs. */
export function mountsOfPrograms(settings: MountSettings): ReadonlyMap<string, readonly DataMount[]> {
  const { volumes = [], disks = [], tmpfs = [], programs = [] } = settings;
  const all = [...namedVolumes([...volumes, ...(settings.borrowedVolumes ?? [])]), ...disks];
  function storageOf(name: string): Storage | undefined {
    const own = disks.find((disk) => disk.name === name);
    return own === undefined
      ? { kind: "volume", name }
      : own.kind === "persistent"
        ? { kind: "disk", name }
        : undefined;
  }
  const complete = (mounted: readonly VolumeMount[], inMemory: readonly string[]): readonly DataMount[] => [
    ...mounted
      .filter(({ path = "" }) => !isWithin(path, FOREIGN_VOLUMES))
      .map(({ name, path, subpath }) => ({ path, storage: storageOf(name), ...(subpath && { subpath }) })),
    ...inMemory.map((text) => ({ path: parseTmpfs(text).path, storage: undefined })),
  ];
  const further = programs.map((each) => [each.name, complete(mountsOfProgram(each, all), each.tmpfs)] as const);
  return new Map([[MAIN_PROGRAM, complete(all.flatMap(mountsOfDisk), tmpfs)], ...further]);
}

/** Returns whether an image that declares this folder with `VOLUME` may keep data there. */
export function mayHoldData(folder: string): boolean {
  return !TEMPORARY_PATH.test(folder) && !SYSTEM_PATH.test(folder);
}

/**
 * Returns the folders that the images declare with `VOLUME`, and for which the settings mount nothing. They are on the
 * root disk.
 */
export function foldersOnRoot(
  settings: MountSettings,
  declaredBy: (program: string) => readonly string[],
): readonly { readonly program: string; readonly path: string }[] {
  // Such a program only counts as ready when it has completed. As for a job, each run may begin with the image's files.
  const runsOnce = (program: string): boolean =>
    settings.programs?.some(({ name, readyCommand }) => name === program && readyCommand === "false") === true;
  const files = (settings.files ?? []).map(({ path }) => splitTarget(path));
  return [...mountsOfPrograms(settings)].flatMap(([program, mounts]) => {
    const isMounted = (folder: string): boolean =>
      mounts.some(({ path }) => path !== undefined && isWithin(folder, path)) ||
      files.some((each) => (each.program ?? MAIN_PROGRAM) === program && each.target === folder);
    const folders = runsOnce(program) ? [] : declaredBy(program).filter(mayHoldData);
    return folders.filter((path) => !isMounted(path)).map((path) => ({ program, path }));
  });
}
