/**
 * Finds external programs: at the configured absolute path, in PATH, or in the cache that the setup fills. Each program
 * is looked up when it is needed, so a node does not require programs that it never uses.
 */
import { accessSync, constants, statSync } from "node:fs";
import { delimiter, isAbsolute, join } from "node:path";
import { BlixardError } from "#base/errors.ts";

export interface FindToolOptions {
  /** Folders to search, as in `PATH`. */
  readonly path: string;
  /** Cache of the setup. Absent: not searched. */
  readonly cacheDir?: string;
}

/** Debian packages by tool, for the hint. */
const packages: Readonly<Record<string, string>> = {
  arping: "iputils-arping",
  bridge: "iproute2",
  bwrap: "bubblewrap",
  chown: "coreutils",
  conntrack: "conntrack",
  dd: "coreutils",
  dnsmasq: "dnsmasq-base",
  etcd: "etcd-server",
  etcdctl: "etcd-client",
  findmnt: "util-linux",
  haproxy: "haproxy",
  ip: "iproute2",
  "mkfs.ext4": "e2fsprogs",
  mount: "mount",
  nft: "nftables",
  nice: "coreutils",
  nsenter: "util-linux",
  perl: "perl-base",
  prlimit: "util-linux",
  "qemu-img": "qemu-utils",
  "qemu-nbd": "qemu-utils",
  "qemu-storage-daemon": "qemu-system-common",
  "qemu-system-x86_64": "qemu-system-x86",
  setpriv: "util-linux",
  slirp4netns: "slirp4netns",
  "systemd-notify": "systemd",
  umoci: "umoci",
  umount: "mount",
  unshare: "util-linux",
  wg: "wireguard-tools",
  "wireguard-go": "wireguard-go",
  xz: "xz-utils",
};

/** Folders in the cache, in the order of the search. */
const cacheFolders = ["root/usr/bin", "root/usr/sbin", "root/bin"];

/**
 * Returns the absolute path of a program.
 * @param name a name, or an absolute path, which is only checked
 * @throws BlixardError TOOL_MISSING
 */
export function findTool(name: string, { path, cacheDir }: FindToolOptions): string {
  const candidates = isAbsolute(name)
    ? [name]
    : [
        ...path.split(delimiter).filter((folder) => isAbsolute(folder)),
        ...(cacheDir === undefined ? [] : cacheFolders.map((folder) => join(cacheDir, folder))),
      ].map((folder) => join(folder, process.platform === "win32" ? `${name}.exe` : name));
  const found = candidates.find(isExecutable);
  if (found !== undefined) return found;
  throw new BlixardError("TOOL_MISSING", `${name} is missing or cannot be executed`, { hint: hintFor(name, cacheDir) });
}

/** Environment for a program from `findTool`. Programs in the cache also have their libraries there. */
export function toolEnvironment(
  command: string,
  { path, cacheDir }: FindToolOptions,
): Readonly<Record<string, string>> {
  if (cacheDir === undefined || !command.startsWith(`${cacheDir}/`)) return { PATH: path };
  const folders = ["usr/lib", "lib"].map((folder) => join(cacheDir, "root", folder, LIBRARY_FOLDER));
  return { PATH: path, LD_LIBRARY_PATH: folders.join(delimiter) };
}

/** Debian's name of the architecture. */
export const LIBRARY_FOLDER = process.arch === "arm64" ? "aarch64-linux-gnu" : "x86_64-linux-gnu";

function hintFor(name: string, cacheDir: string | undefined): string {
  const packageName = packages[name];
  if (packageName === undefined)
    return "Run `npm run setup` as the node's user, or set the program's path in the configuration.";
  return cacheDir === undefined
    ? `Install the Debian package ${packageName}. PATH was searched.`
    : `Install the Debian package ${packageName}, or run \`npm run setup\` as the node's user. PATH and ${cacheDir} were searched.`;
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}
