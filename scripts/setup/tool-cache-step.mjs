import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { downloadPackages } from "./apt-download.mjs";
import { toolFolders } from "./cache-dir.mjs";
import { findExecutable, requireApt, splitPath } from "./host.mjs";
import { unpackKernel } from "./guest-kernel.mjs";
import { runCommand } from "./run-command.mjs";

// Packages that are unpacked, never installed: installed, they would start services or touch /boot.
const ROOTS = [
  "busybox-static",
  "cloud-init",
  "conntrack",
  "dnsmasq-base",
  "docker-registry",
  "etcd-client",
  "etcd-server",
  "haproxy",
  "iputils-arping",
  "nftables",
  "ovmf",
  "pebble",
  "prometheus",
  "python3-prometheus-client",
  "slirp4netns",
  "umoci",
  "wireguard-go",
  "wireguard-tools",
];

/**
 * The guest kernel, and packages that only some distributions have. Ubuntu's smaller kernel packages lack the driver
 * for fw_cfg.
 * @type {Record<import('./host.mjs').Distribution, { roots: string[], dependencies: RegExp[] }>}
 */
const ADDITIONS = {
  "debian-12": { roots: ["linux-image-cloud-amd64"], dependencies: [] },
  debian: { roots: ["linux-image-cloud-amd64", "promtool"], dependencies: [] },
  ubuntu: {
    roots: ["linux-image-generic"],
    dependencies: [/^linux-(image|modules|modules-extra)-[0-9].*-generic$/, /^promtool$/],
  },
};

/** Dependencies that come along: the kernel behind the meta package, Python, and libraries that QEMU lacks. */
const WANTED_DEPENDENCIES = [
  /^linux-(image|modules|binary)-[0-9].*-amd64$/,
  /^(lib)?python3(\.[0-9]+)?(-minimal|-stdlib|-decorator)?$/,
  /^libexpat1$/,
  /^python3-(yaml|jinja2|markupsafe|jsonpatch|json-pointer|requests|urllib3|certifi|chardet|charset-normalizer|idna|six)$/,
  /^lib(nftables1|nftnl11|jansson4|mnl0|edit2|bsd0|md0|gmp10|xtables12|netfilter-conntrack3|nfnetlink0)$/,
  /^lib(dbus-1-3|jemalloc2|lua5\.[0-9]-0|opentracing.*)$/,
];

// The ssh server of the demo image, and the libraries that it needs there.
const GUEST_ROOTS = ["dropbear-bin", "openssh-sftp-server"];
const WANTED_GUEST_DEPENDENCIES = [/^lib(c6|crypt1|gmp10|tomcrypt1|tommath1)$/, /^zlib1g$/];

/** Raise it when the way of unpacking changes; a change of the package list does so by itself. */
const LAYOUT_VERSION = 2;

/** Lists the packages of each folder, one a line, so that a release can name the sources of what it ships. */
export const PACKAGE_LIST = "packages.tsv";
const PACKAGE_LINE = "${Package}\t${Version}\t${source:Package} (= ${source:Version}), ${Built-Using}\n";

const TOOLS = ["etcd", "etcdctl", "busybox", "prometheus", "promtool", "nft", "python3", "umoci", "docker-registry"];
const FILES = ["kernel/vmlinux", "kernel/version", "kernel/modules", "guest"];

/**
 * @typedef {object} ToolCacheOptions
 * @property {string} cacheDir
 * @property {string} path the value of PATH
 * @property {import('./host.mjs').Distribution | undefined} distribution nothing if apt cannot fill the cache
 * @property {string} pinnedNode
 */

/**
 * The tools and the guest kernel, in a cache of their own. A generation is made beside the present one
 * and put in place by renaming a symbolic link, so that nobody ever sees half of it:
 *
 *   <cache>/root    → generations/<key>/root      unpacked packages
 *   <cache>/kernel  → generations/<key>/kernel    vmlinux, vmlinuz, version, modules/
 *   <cache>/guest   → generations/<key>/guest     unpacked packages for the demo image
 *
 * Downloads stay until the generation is complete: a setup that was killed continues where it stopped.
 * @param {ToolCacheOptions} options
 * @returns {import('./main.mjs').Step}
 */
export function createToolCacheStep(options) {
  const { cacheDir, distribution } = options;
  const { roots } = listPackages(distribution);
  return {
    name: "tools",
    findMissing: () => findMissingTools(options),
    describe: () => [
      `cd ${join(cacheDir, "downloads")} && apt-get download ${roots.join(" ")}   (and the kernel and Python behind them)`,
      `for package in *.deb; do dpkg-deb --extract $package ${join(cacheDir, "root")}; done`,
      `extract ${join(cacheDir, "kernel", "vmlinux")} from the kernel's vmlinuz`,
    ],
    run: (say) => buildGeneration(options, say),
  };
}

/**
 * Where apt can fill the cache, all of it must be there. Elsewhere the owner of the machine provides the
 * tools, and PATH will do.
 * @param {ToolCacheOptions} options
 */
export function findMissingTools({ cacheDir, path, distribution }) {
  const folders = toolFolders(cacheDir);
  if (distribution === undefined) folders.push(...splitPath(path));
  const missing = TOOLS.filter((tool) => findExecutable(tool, folders) === undefined);
  missing.push(...FILES.filter((file) => !existsSync(join(cacheDir, file))));
  if (missing.length > 0 || distribution === undefined) return missing;
  return existsSync(join(generationDir(cacheDir, distribution), "root", PACKAGE_LIST))
    ? []
    : ["the present package list"];
}

/** @param {ToolCacheOptions["distribution"]} distribution */
function listPackages(distribution) {
  const { roots, dependencies } = ADDITIONS[distribution ?? "debian"];
  return { roots: [...ROOTS, ...roots].sort(), dependencies: [...WANTED_DEPENDENCIES, ...dependencies] };
}

/** @param {ToolCacheOptions["distribution"]} distribution */
export function listKernelPackages(distribution) {
  const { roots, dependencies } = listPackages(distribution);
  return {
    roots: roots.filter((name) => name.startsWith("linux-")),
    dependencies: dependencies.filter(({ source }) => source.startsWith("^linux-")),
  };
}

/**
 * @param {string} cacheDir
 * @param {ToolCacheOptions["distribution"]} distribution
 */
function generationDir(cacheDir, distribution) {
  const { roots, dependencies } = listPackages(distribution);
  const patterns = [...dependencies, ...WANTED_GUEST_DEPENDENCIES].map(String);
  const key = createHash("sha256").update(JSON.stringify([LAYOUT_VERSION, roots, GUEST_ROOTS, patterns]));
  return join(cacheDir, "generations", key.digest("hex").slice(0, 12));
}

/**
 * @param {ToolCacheOptions} options
 * @param {(text: string) => void} say
 */
async function buildGeneration({ cacheDir, distribution, pinnedNode }, say) {
  requireApt();
  const downloadDir = join(cacheDir, "downloads");
  /**
   * @param {string[]} roots
   * @param {RegExp[]} dependencies
   */
  const download = (roots, dependencies) =>
    downloadPackages({
      roots,
      isWanted: (name) => dependencies.some((pattern) => pattern.test(name)),
      downloadDir,
      listsDir: join(cacheDir, "apt"),
      say,
    });
  const wanted = listPackages(distribution);
  const packages = {
    root: await download(wanted.roots, wanted.dependencies),
    guest: await download(GUEST_ROOTS, WANTED_GUEST_DEPENDENCIES),
  };

  const finalDir = generationDir(cacheDir, distribution);
  const buildDir = `${finalDir}.partial`;
  rmSync(buildDir, { recursive: true, force: true });
  for (const [folder, files] of Object.entries(packages)) {
    say(`unpacking ${files.length} packages into ${join(cacheDir, folder)}`);
    mkdirSync(join(buildDir, folder), { recursive: true });
    let list = "";
    for (const file of files) {
      await runCommand(["dpkg-deb", "--extract", file, join(buildDir, folder)]);
      list += await runCommand(["dpkg-deb", "--show", `--showformat=${PACKAGE_LINE}`, file]);
    }
    writeFileSync(join(buildDir, folder, PACKAGE_LIST), list);
  }
  const version = unpackKernel({
    rootDir: join(buildDir, "root"),
    kernelDir: join(buildDir, "kernel"),
    decompressors: { xz: [findExecutable("busybox", toolFolders(buildDir)) ?? "busybox", "xz"], pinnedNode },
  });
  say(`guest kernel ${version}`);

  // Otherwise, a power failure could leave empty tools, which would count as installed.
  await runCommand(["sync", "--file-system", buildDir]);
  rmSync(finalDir, { recursive: true, force: true });
  renameSync(buildDir, finalDir);
  for (const name of ["root", "kernel", "guest"]) pointTo(join(cacheDir, name), join(finalDir, name));
  removeOtherGenerations(finalDir);
  for (const leftover of [downloadDir, join(cacheDir, "apt")]) rmSync(leftover, { recursive: true, force: true });
}

/**
 * @param {string} link
 * @param {string} target
 */
function pointTo(link, target) {
  const fresh = `${link}.new`;
  rmSync(fresh, { force: true });
  symlinkSync(target, fresh);
  renameSync(fresh, link);
}

/** @param {string} keptDir */
function removeOtherGenerations(keptDir) {
  const parent = join(keptDir, "..");
  for (const name of readdirSync(parent)) {
    if (join(parent, name) !== keptDir) rmSync(join(parent, name), { recursive: true, force: true });
  }
}
