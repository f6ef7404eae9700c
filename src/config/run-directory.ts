/**
 * Checks whether a run directory can be trusted. It contains the sockets for calls, including those with tokens.
 * Without XDG_RUNTIME_DIR it is in /tmp, where any user could create it first. Both node and CLI check it before use.
 */
import { chmodSync, lstatSync, mkdirSync, statSync, type Stats } from "node:fs";
import { dirname } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { makeDirectories } from "./make-directories.ts";
import { currentUserId, resolveRunDirectory } from "./paths.ts";

type Environment = Readonly<Record<string, string | undefined>>;

/** Its sockets have mode 0600. An unprivileged hypervisor must be able to traverse it. */
const MODE = 0o711;

/**
 * Returns the run directory for this data directory and creates it if necessary.
 * @param configured `node.run_dir`
 * @throws BlixardError CONFIG_INVALID
 */
export function makeRunDirectory(
  configured: string | undefined,
  dataDirectory: string,
  environment: Environment,
  userId = currentUserId(),
): string {
  if (configured === undefined) checkRuntimeBase(environment, userId);
  const directory = configured ?? resolveRunDirectory(dataDirectory, environment, userId);
  const owned = configured === undefined ? [dirname(directory), directory] : [directory];
  try {
    makeDirectories(dirname(owned[0] ?? directory));
    for (const path of owned) makeUnlessThere(path);
    checkRunDirectory(directory, userId);
    for (const path of owned) if (lstatSync(path).uid === userId) chmodSync(path, MODE);
  } catch (cause) {
    if (cause instanceof BlixardError) throw cause;
    throw new BlixardError("CONFIG_INVALID", `cannot create the run directory ${directory}`, {
      cause,
      hint: "Set node.run_dir to a directory that the node's user may write to.",
    });
  }
  return directory;
}

/**
 * Does nothing if the directory does not exist. Root may use any directory that it names.
 * @throws BlixardError CONFIG_INVALID if another user could have created a socket there
 */
export function checkRunDirectory(directory: string, userId = currentUserId()): void {
  if (userId === 0 && !directory.startsWith("/run/blixard/")) return;
  for (const path of [dirname(directory), directory]) {
    const facts = lstatSync(path, { throwIfNoEntry: false });
    // With the sticky bit (as in /tmp), other users cannot replace our files.
    if (path !== directory && facts !== undefined && (facts.mode & 0o1000) !== 0) continue;
    const problem = problemOf(facts, userId);
    if (problem === undefined) continue;
    throw new BlixardError("CONFIG_INVALID", `${path} cannot be trusted as a run directory: ${problem}`, {
      hint: "Remove the directory, or set another one with node.run_dir (BLIXARD_NODE__RUN_DIR).",
    });
  }
}

/**
 * After `su`, or without a login session, XDG_RUNTIME_DIR often belongs to another user or does not exist. @throws
 * BlixardError CONFIG_INVALID
 */
export function checkRuntimeBase(environment: Environment, userId = currentUserId()): void {
  const base = environment["XDG_RUNTIME_DIR"];
  if (userId === 0 || base?.startsWith("/") !== true || environment["BLIXARD_NODE__RUN_DIR"]) return;
  const facts = lstatSync(base, { throwIfNoEntry: false });
  const problem =
    facts === undefined
      ? "does not exist"
      : facts.uid === userId
        ? undefined
        : `belongs to another user (uid ${facts.uid}, this is ${userId})`;
  if (problem === undefined) return;
  throw new BlixardError("CONFIG_INVALID", `XDG_RUNTIME_DIR is ${base}, which ${problem}`, {
    hint: "Unset XDG_RUNTIME_DIR, or log in as this user to get the correct value.",
  });
}

function makeUnlessThere(path: string): void {
  try {
    mkdirSync(path, { mode: MODE });
  } catch (error) {
    if (!statSync(path, { throwIfNoEntry: false })?.isDirectory()) throw error;
  }
}

function problemOf(facts: Stats | undefined, userId: number): string | undefined {
  if (facts === undefined) return undefined;
  if (!facts.isDirectory()) return "it is not a directory";
  if (facts.uid !== userId && facts.uid !== 0) return `it belongs to another user (uid ${facts.uid})`;
  return (facts.mode & 0o002) !== 0 ? "everybody may write to it" : undefined;
}
