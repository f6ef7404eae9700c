/**
 * The `blixard` command of the package blixard-cli. It does what `bin/blixard` does, but needs no shell: npm starts it
 * with the user's Node.js, which may be as old as version 20, and it starts the program with one that is new enough.
 */
import { spawn } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { constants } from "node:os";
import { dirname, join } from "node:path";
import { unlessThrown } from "#base/errors.ts";
import { NODE_FLAGS } from "./node-flags.ts";

const REQUIRED_MAJOR = 26;
const USAGE_EXIT_CODE = 2;
/** Shells report the end by a signal as this plus its number. */
const SIGNAL_EXIT_CODE = 128;

const isWindows = process.platform === "win32";
const manifestPath = join(import.meta.dirname, "package.json");

/** npm has installed only the optional dependency that fits this machine. */
function findNode(): string | undefined {
  const manifest = JSON.parse(readFileSync(manifestPath, "utf8")) as { readonly optionalDependencies: object };
  const own = createRequire(manifestPath);
  const pinned = Object.keys(manifest.optionalDependencies)
    .filter((name) => name.endsWith(`-${isWindows ? "win" : process.platform}-${process.arch}`))
    .flatMap((name) => unlessThrown(() => dirname(own.resolve(`${name}/package.json`))) ?? [])
    .map((folder) => join(folder, "bin", isWindows ? "node.exe" : "node"));
  // The pinned one needs the GNU C library on Linux, which Alpine lacks.
  const isOwnNewEnough = Number.parseInt(process.versions.node, 10) >= REQUIRED_MAJOR;
  return isOwnNewEnough ? process.execPath : pinned.find((path) => existsSync(path));
}

function refuse(problem: string): void {
  process.stderr.write(
    `error: ${problem} (TOOL_MISSING)\n` +
      `  next: Install Node.js ${REQUIRED_MAJOR} or later, or install this package again with its optional dependencies.\n`,
  );
  process.exitCode = USAGE_EXIT_CODE;
}

function runAsChild(node: string, args: readonly string[]): void {
  const child = spawn(node, args, { stdio: "inherit" });
  // A terminal sends Ctrl-C to the child too, and a second signal would end that without its clean-up.
  const hasTerminal = isWindows || process.stdin.isTTY || process.stderr.isTTY;
  process.on("SIGINT", () => hasTerminal || child.kill("SIGINT"));
  for (const signal of ["SIGTERM", "SIGHUP"] as const) process.on(signal, () => child.kill(signal));
  child.on("error", (error) => refuse(`${node} cannot be started: ${error.message}`));
  child.on("exit", (code, signal) => {
    process.exitCode = code ?? SIGNAL_EXIT_CODE + constants.signals[signal ?? "SIGTERM"];
  });
}

const node = findNode();
// Without the dashes, Node.js takes `--env-file` for its own option anywhere.
const args = [...NODE_FLAGS.command, "--", join(import.meta.dirname, "dist", "main.js"), ...process.argv.slice(2)];
if (node === undefined) refuse(`this is Node.js ${process.versions.node}, and the package lacks its own`);
else if (node === process.execPath && !isWindows && process.execve !== undefined) process.execve(node, [node, ...args]);
else runAsChild(node, args);
