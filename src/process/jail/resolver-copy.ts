/**
 * A copy of the host's `resolv.conf` for programs in the jail. Hosts replace that file by a rename, which a mount of the
 * file itself would not follow. So the programs get the folder of this copy.
 */
import { chmodSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { unlessThrown } from "#base/errors.ts";

export const RESOLVER_REFRESH_MS = 5_000;

/** Brings the copy up to date. @returns its folder. @throws errors of the file system */
export function copyResolver(runDir: string, original = "/etc/resolv.conf"): string {
  const folder = join(runDir, "resolver");
  const path = join(folder, "resolv.conf");
  const partial = join(folder, "partial");
  const text = readOrNothing(original) ?? "";
  if (readOrNothing(path) === text) return folder;
  mkdirSync(folder, { recursive: true });
  chmodSync(folder, 0o755);
  writeFileSync(partial, text);
  chmodSync(partial, 0o644);
  renameSync(partial, path);
  return folder;
}

function readOrNothing(path: string): string | undefined {
  return unlessThrown(() => readFileSync(path, "utf8"));
}
