/**
 * A copy of the host's `resolv.conf` for programs in the jail. Hosts replace that file by a rename, which a mount of the
 * file itself would not follow. So the programs get the folder of this copy.
 */
import { chmodSync, existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { replaceVolatileFileSync } from "../durable-file.ts";
import { readOrEmptySync } from "../read-file.ts";

export const RESOLVER_REFRESH_MS = 5_000;

/** Brings the copy up to date. @returns its folder. @throws errors of the file system */
export function copyResolver(runDir: string, original = "/etc/resolv.conf"): string {
  return writeResolver(join(runDir, "resolver"), readOrEmptySync(original));
}

/** Gives the folder a `resolv.conf` with this text. @returns the folder. @throws errors of the file system */
export function writeResolver(folder: string, text: string): string {
  const path = join(folder, "resolv.conf");
  if (existsSync(path) && readOrEmptySync(path) === text) return folder;
  mkdirSync(folder, { recursive: true });
  chmodSync(folder, 0o755);
  replaceVolatileFileSync(path, text, 0o644);
  return folder;
}
