/** The files of the host that a program in the jail can read: the program itself, libraries and firmware. */
import { closeSync, existsSync, openSync, readSync, realpathSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { FindToolOptions } from "../find-tool.ts";

/** Below the prefix of an installation, such as /usr or /opt/qemu. */
const SHARED_FOLDERS = ["lib", "lib64", "share/qemu", "share/seabios", "share/ipxe"];
/** A script may start any program of the system. */
const SYSTEM_PROGRAMS = ["/usr", "/bin", "/sbin"];
const REPOSITORY = join(import.meta.dirname, "../../..");
const OTHERS_MAY_READ = 0o004;

/** An option of bubblewrap that makes something appear at `path`. */
export type Mount = readonly [option: string, source: string, path: string];

/** Every file has the same path as on the host. */
export function planReadableFiles(
  programs: readonly string[],
  others: readonly string[],
  { cacheDir }: FindToolOptions,
): readonly Mount[] {
  const isCached = cacheDir !== undefined && programs.some((path) => path.startsWith(`${cacheDir}/`));
  const roots = ["/", ...(isCached ? [join(cacheDir, "root")] : [])];
  const prefixes = [...roots.flatMap((root) => [join(root, "usr"), root]), ...programs.flatMap(prefixOf)];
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
    // A program finds its files through its real path. Other folders may get further mounts, which a link cannot have.
    show(others.includes(path) ? "--ro-bind" : "--symlink", real, path);
  }
  return mounts;
}

/**
 * Returns the files that Node.js reads to run one of our programs: one file of the bundle, or the sources.
 * @throws BlixardError TOOL_FAILED if they were installed with a umask such as 077
 */
export function filesOfEntry(entryPath: string): readonly string[] {
  const isSource = entryPath.endsWith(".ts");
  const sources = isSource ? ["src", "node_modules", "package.json"].map((name) => join(REPOSITORY, name)) : [];
  const mode = statSync(entryPath, { throwIfNoEntry: false })?.mode ?? OTHERS_MAY_READ;
  if (process.getuid?.() === 0 && (mode & OTHERS_MAY_READ) === 0) {
    const installed = isSource ? sources.join(" ") : dirname(entryPath);
    throw new BlixardError("TOOL_FAILED", `the users of the jail may not read ${entryPath}`, {
      hint: `Run \`chmod -R go+rX ${installed}\` on the node.`,
    });
  }
  return [...sources, entryPath];
}

function prefixOf(program: string): readonly string[] {
  const folder = dirname(existsSync(program) ? realpathSync.native(program) : program);
  return ["bin", "sbin"].includes(basename(folder)) ? [dirname(folder)] : [];
}

function isScript(path: string): boolean {
  if (!existsSync(path)) return false;
  const descriptor = openSync(path, "r");
  const start = Buffer.alloc(2);
  try {
    readSync(descriptor, start);
    return start.toString() === "#!";
  } finally {
    closeSync(descriptor);
  }
}
