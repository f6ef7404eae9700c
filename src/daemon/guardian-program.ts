/**
 * Program and directories of a node's guardian. The daemon starts it, or `blixard guardian run` replaces itself with
 * it.
 */
import { join, resolve } from "node:path";
import type { Config } from "#config/config.ts";
import { makeRunDirectory } from "#config/run-directory.ts";
import { BlixardError } from "#base/errors.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { ensureDataDirectory } from "./files/data-directory.ts";

/** When run from source, it is in its own folder; in a bundle, it is beside the entry point. */
export function guardianEntry(): string {
  const fromSource = import.meta.filename.endsWith(".ts");
  return join(import.meta.dirname, fromSource ? "../guardian/main.ts" : "../guardian.js");
}

/** Returns the node's run directory and creates it if necessary. @throws BlixardError CONFIG_INVALID */
export function ensureRunDirectory({ node }: Config): string {
  return makeRunDirectory(node.runDir, node.dataDir, process.env);
}

/** Its environment. It needs no secrets, and runs longer than they are valid. */
const PASSED_ON = new Set(["PATH", "NOTIFY_SOCKET", "NODE_COMPILE_CACHE"]);

/**
 * Replaces this process with the guardian by exec. The process must contain only the guardian, because guests end with
 * it, and a service manager must see the same PID.
 * @throws BlixardError DATA_DIRECTORY_UNUSABLE, DISK_FULL
 */
export async function becomeGuardian(config: Config): Promise<never> {
  const dataDir = resolve(config.node.dataDir);
  await ensureDataDirectory(dataDir);
  const runDir = resolve(ensureRunDirectory(config));
  const environment = Object.fromEntries(Object.entries(process.env).filter(([name]) => PASSED_ON.has(name)));
  process.umask(0o077);
  process.chdir("/");
  const args = ["--service", `--state-dir=${join(dataDir, "guardian")}`, `--socket=${join(runDir, "guardian.sock")}`];
  process.execve?.(process.execPath, [process.execPath, ...NODE_FLAGS.resident, guardianEntry(), ...args], environment);
  throw new BlixardError("INTERNAL", "this version of Node.js cannot replace its own process", {
    hint: "Use the Node.js version that comes with Blixard.",
  });
}
