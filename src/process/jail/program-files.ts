/** The files of the host that a program in the jail can read: the program itself, libraries and firmware. */
import { closeSync, existsSync, openSync, readSync, realpathSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import type { FindToolOptions } from "../find-tool.ts";

/** Below the prefix of an installation, such as /usr or /opt/qemu. */
const SHARED_FOLDERS = ["lib", "lib64", "share/qemu", "share/seabios", "share/ipxe"];
/** A script may start any program of the system. */
const SYSTEM_PROGRAMS = ["/usr", "/bin", "/sbin"];
const REPOSITORY = join(import.meta.dirname, "../../..");

/** An option of bubblewrap that makes something appear at `path`. */
export type Mount = readonly [option: string, source: string, path: string];

/** Every file has the same path as on the host. */
export function planReadableFiles(
  programs: readonly string[],
  others: readonly string[],
  { cacheDir }: FindToolOptions,
): readonly Mount[] {
  const isCached = cacheDir !== undefined && programs.some((path) => path.startsWith(`${cacheDir}/`));
  const prefixes = ["/usr", "/", ...(isCached ? [join(cacheDir, "root")] : []), ...programs.flatMap(prefixOf)];
  const paths = [
    ...(programs.some(isScript) ? SYSTEM_PROGRAMS : []),
    ...prefixes.flatMap((prefix) => SHARED_FOLDERS.map((folder) => join(prefix, folder))),
    "/etc/ld.so.cache",
    ...programs,
    ...others,
  ];
  const mounts: Mount[] = [];
  const show = (...mount: Mount): void => {
    if (!mounts.some(([, , other]) => `${mount[2]}/`.startsWith(`${other}/`))) mounts.push(mount);
  };
  for (const path of new Set(paths)) {
    if (!existsSync(path)) continue;
    const real = realpathSync.native(path);
    show("--ro-bind", real, real);
    show("--symlink", real, path);
  }
  return mounts;
}

/** What Node.js reads to run one of our programs: one file of the bundle, or the sources. */
export function filesOfEntry(entryPath: string): readonly string[] {
  if (!entryPath.endsWith(".ts")) return [entryPath];
  return [...["src", "node_modules", "package.json"].map((name) => join(REPOSITORY, name)), entryPath];
}

function prefixOf(program: string): readonly string[] {
  const folder = dirname(existsSync(program) ? realpathSync.native(program) : program);
  return ["bin", "sbin"].includes(basename(folder)) ? [dirname(folder)] : [];
}

function isScript(path: string): boolean {
  if (!existsSync(path)) return false;
  const [descriptor, start] = [openSync(path, "r"), Buffer.alloc(2)];
  try {
    readSync(descriptor, start);
    return start.toString() === "#!";
  } finally {
    closeSync(descriptor);
  }
}
