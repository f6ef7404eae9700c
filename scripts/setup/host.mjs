import { accessSync, constants, readFileSync, statSync } from "node:fs";
import { delimiter, join } from "node:path";
import { tryCommand } from "./run-command.mjs";
import { SetupError } from "./setup-error.mjs";

/**
 * @param {string} name
 * @param {string[]} folders
 * @returns {string | undefined} the first executable file of that name
 */
export function findExecutable(name, folders) {
  for (const folder of folders) {
    const file = join(folder, name);
    try {
      accessSync(file, constants.X_OK);
      if (statSync(file).isFile()) return file;
    } catch {
      // not in this folder
    }
  }
  return undefined;
}

/** @param {string} path the value of PATH */
export function splitPath(path) {
  return path.split(delimiter).filter((folder) => folder !== "");
}

/** Throws unless apt can give us what we need; the error says what to install instead. */
export function requireApt() {
  const problem = explainForeignHost(readOsRelease(), process.arch);
  if (problem !== undefined) throw new SetupError(problem, 2);
}

/** @returns {string} the text of /etc/os-release, empty where there is none */
export function readOsRelease() {
  try {
    return readFileSync("/etc/os-release", "utf8");
  } catch {
    return "";
  }
}

/** @typedef {"debian-12" | "debian" | "ubuntu"} Distribution */

/**
 * @param {string} osRelease the text of /etc/os-release
 * @param {string} architecture as Node names it
 * @returns {Distribution | undefined} nothing if apt lacks what we need, or if there is no apt
 */
export function findDistribution(osRelease, architecture) {
  // Debian's unreleased suites have no version.
  const version = Number(readValue(osRelease, "VERSION_ID") ?? Infinity);
  const id = architecture === "x64" ? readValue(osRelease, "ID") : undefined;
  if (id === "debian" && version >= 12) return version === 12 ? "debian-12" : "debian";
  return id === "ubuntu" && version >= 24.04 ? "ubuntu" : undefined;
}

/**
 * @param {string} osRelease
 * @param {string} key
 */
function readValue(osRelease, key) {
  return new RegExp(`^${key}="?([^"\n]*)"?$`, "m").exec(osRelease)?.[1];
}

/**
 * @param {string} osRelease the text of /etc/os-release
 * @param {string} architecture as Node names it
 * @returns {string | undefined} nothing where the setup installs by itself
 */
export function explainForeignHost(osRelease, architecture) {
  if (findDistribution(osRelease, architecture) !== undefined) return undefined;
  return [
    `set-up installs by itself only on Debian 12, Ubuntu 24.04 or newer, for x86-64; this is ${readValue(osRelease, "PRETTY_NAME") ?? "another system"} (${architecture}).`,
    "Install these with your own package manager, so that the commands are on PATH, and run set-up again:",
    "  QEMU 7.2 or newer           qemu-system-x86_64, qemu-img",
    "  standard programs           ip, mount, mkfs.ext4, xz, curl, ssh-keygen, gcc, zstd, shellcheck",
    "  etcd 3.4 or newer           etcd, etcdctl",
    "  busybox, statically linked  busybox",
    "  Prometheus 2.42 or newer    prometheus, promtool",
    "  umoci                       umoci",
    "  Docker's registry 2.8       docker-registry",
    "  Python 3                    python3, with the package prometheus_client",
    "and put a guest kernel for x86-64 into the cache: kernel/vmlinux (uncompressed, with a PVH entry),",
    "kernel/version (its release), kernel/modules/ (its /lib/modules/<release>), and guest/ (the files of Debian's",
    "packages dropbear-bin and openssh-sftp-server, and of the libraries that they need).",
  ].join("\n");
}

/**
 * How to become root for one command.
 * @param {string[]} argv
 * @returns {Promise<string[]>} argv with the prefix it needs
 */
export async function asRoot(argv) {
  if (process.getuid?.() === 0) return argv;
  const quiet = await tryCommand(["sudo", "-n", "true"]);
  if (quiet.code === 0) return ["sudo", "-n", ...argv];
  if (quiet.code !== 127 && process.stdin.isTTY) {
    const asked = await tryCommand(["sudo", "-v"]);
    if (asked.code === 0) return ["sudo", ...argv];
  }
  throw new SetupError(
    `this needs root, and neither root nor sudo is at hand. Have the owner of the machine run:\n  ${argv.join(" ")}`,
    2,
  );
}
