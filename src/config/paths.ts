/**
 * Paths of a node. Daemon and CLI use the same rules, so the CLI finds a node by its data directory.
 *
 * Sockets are not in the data directory, because their paths are limited to 107 bytes. The path of the run directory is
 * always short.
 */
import { existsSync, realpathSync } from "node:fs";
import { homedir } from "node:os";
import { basename, dirname, join, resolve } from "node:path";
import { unlessThrown } from "#base/errors.ts";

/** `/var/lib/blixard` as root, else `.blixard` in the working directory. */
export function defaultDataDirectory(host: { readonly isRoot: boolean; readonly workingDirectory: string }): string {
  return host.isRoot ? "/var/lib/blixard" : join(host.workingDirectory, ".blixard");
}

/** The systemd units expect the file at this path. */
const SYSTEM_CONFIG_FILE = "/etc/blixard/blixard.toml";

/** `$BLIXARD_CONFIG`, which can be empty for none. Otherwise for root the file of the installed node, if there is one. */
export function findConfigFile(environment: Environment, userId: number = currentUserId()): string | undefined {
  const given = environment["BLIXARD_CONFIG"];
  if (given !== undefined) return given || undefined;
  return userId === 0 && existsSync(SYSTEM_CONFIG_FILE) ? SYSTEM_CONFIG_FILE : undefined;
}

export type Environment = Readonly<Record<string, string | undefined>>;

/** A file in this package, both in a checkout and when installed. */
export function packagePath(path: string): string {
  let directory = import.meta.dirname;
  // Bundles are at another depth than the source.
  while (!existsSync(join(directory, "package.json")) && directory !== dirname(directory))
    directory = dirname(directory);
  return join(directory, path);
}

/** `$HOME`, which services often lack, else the user's home directory. */
export function homeDirectory(environment: Environment): string {
  // `homedir` throws if the UID has no entry in passwd.
  return environment["HOME"] || (unlessThrown(homedir) ?? "/");
}

/** `$BLIXARD_CACHE_DIR`, else `blixard` below the user's cache directory. */
export function findCacheDir(environment: Environment): string {
  const own = environment["BLIXARD_CACHE_DIR"];
  if (own !== undefined && own !== "") return resolve(own);
  return join(environment["XDG_CACHE_HOME"] || join(homeDirectory(environment), ".cache"), "blixard");
}

/**
 * Run directory of the node with this data directory: `/run/blixard/<8 hex>` as root, otherwise below
 * `$XDG_RUNTIME_DIR/blixard`, and without that `/tmp/blixard-<uid>`. The hex digits are a hash of the data directory's
 * resolved path. `BLIXARD_NODE__RUN_DIR` overrides it.
 */
export function resolveRunDirectory(
  dataDirectory: string,
  environment: Environment,
  userId: number = currentUserId(),
): string {
  const given = environment["BLIXARD_NODE__RUN_DIR"];
  if (given !== undefined && given !== "") return resolve(given);
  return join(runBase(environment, userId), dataDirectoryHash(dataDirectory));
}

/** Directories where the CLI looks for a node: the user's own, then root's. */
export function runDirectoryCandidates(
  dataDirectory: string,
  environment: Environment,
  userId: number = currentUserId(),
): readonly string[] {
  const own = resolveRunDirectory(dataDirectory, environment, userId);
  return [...new Set([own, join("/run/blixard", dataDirectoryHash(dataDirectory))])];
}

function runBase(environment: Environment, userId: number): string {
  if (userId === 0) return "/run/blixard";
  const runtimeDirectory = environment["XDG_RUNTIME_DIR"];
  return runtimeDirectory?.startsWith("/") === true ? join(runtimeDirectory, "blixard") : `/tmp/blixard-${userId}`;
}

/** 0 is root. */
export function currentUserId(): number {
  return process.geteuid?.() ?? 0;
}

/** FNV-1a. Every command needs this, and loading `node:crypto` for SHA-256 would take a tenth of its time. */
function dataDirectoryHash(dataDirectory: string): string {
  let hash = 0x811c9dc5;
  for (const byte of Buffer.from(resolveThroughLinks(resolve(dataDirectory))))
    hash = Math.imul(hash ^ byte, 0x01000193) >>> 0;
  return hash.toString(16).padStart(8, "0");
}

/** Resolves the part of the path that exists, so that the result does not change when the directory is created. */
export function resolveThroughLinks(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    const parent = dirname(path);
    return parent === path ? path : join(resolveThroughLinks(parent), basename(path));
  }
}

/** File in the run directory with the addresses of a running node. */
export const ENDPOINTS_FILE = "endpoints.json";
/** This file in the data directory names its node and its cluster. */
export const NODE_FILE = "node.json";

/** Content of `endpoints.json`. */
export interface Endpoints {
  readonly nodeId: string;
  readonly pid: number;
  /** The start time from `/proc/<pid>/stat`. Distinguishes a live node from a reused PID. */
  readonly startTime: string;
  readonly api: {
    /** Path of the unix socket. */
    readonly unix: string;
    /** `host:port` */
    readonly tcp: string;
  };
  /** URL of the metrics page, if it is enabled. */
  readonly metrics?: string;
  /** File with the token for calls over TCP. */
  readonly tokenFile?: string;
}

/** These built files are arguments of `packagePath`. */
export const GUEST_RUNTIME_DIR = "guest/built";
export const DEMO_KERNEL = "guest/built/vmlinux";
export const DEMO_IMAGE_DIR = "images/demo/built";
