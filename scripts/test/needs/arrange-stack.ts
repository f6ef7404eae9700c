/**
 * `arrange-stack.ts FOLDER COMMAND…` runs first in the namespaces of `stack-namespaces.ts`. It gives them a separate /run,
 * writable /etc and /var, and no host names. The machine's own folders do not change. Then it executes the command.
 */
import { execFileSync } from "node:child_process";
import {
  accessSync,
  constants,
  copyFileSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";

const [folder = "", program = "", ...args] = process.argv.slice(2);

execFileSync("ip", ["link", "set", "lo", "up"]);
execFileSync("mount", ["-t", "tmpfs", "-o", "mode=755", "stack", "/run"]);
for (const path of ["/etc", "/var"]) shadow(path);
for (const [path, text] of [
  ["/etc/hosts", "127.0.0.1 localhost\n::1 localhost\n"],
  ["/etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files\n"],
] as const) {
  rmSync(path, { force: true });
  writeFileSync(path, text);
}
process.chdir(folder);
process.execve?.(program, [program, ...args]);

/** Covers one of the machine's folders with a copy. New files only exist in the copy. */
function shadow(path: string): void {
  const ours = `/run/shadow${path}`;
  mkdirSync(ours, { recursive: true });
  for (const entry of readdirSync(path, { withFileTypes: true })) {
    const [from, to] = [join(path, entry.name), join(ours, entry.name)];
    if (entry.isDirectory()) {
      mkdirSync(to);
      execFileSync("mount", ["--rbind", from, to]);
    } else if (entry.isSymbolicLink()) {
      symlinkSync(readlinkSync(from), to);
    } else if (entry.isFile() && isReadable(from)) {
      copyFileSync(from, to);
    }
  }
  execFileSync("mount", ["--rbind", ours, path]);
}

function isReadable(file: string): boolean {
  try {
    accessSync(file, constants.R_OK);
    return true;
  } catch {
    return false;
  }
}
