/** Builds Debian systems from packages with mmdebstrap, and keeps the results in the cache. Needs root. */
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { findCacheDir } from "../../scripts/setup/cache-dir.mjs";
import { waitForLock } from "../../scripts/stack/ensure-program.ts";

/**
 * Runs a shell script in an empty folder, unless it has run with the same arguments before. Resolves with the folder.
 * To get newer packages, delete it.
 * @param variables further environment variables, on which the result does not depend
 */
export async function buildInCache(
  name: string,
  script: string,
  args: readonly string[],
  variables: Readonly<Record<string, string>> = {},
): Promise<string> {
  const inputs = createHash("sha256").update(JSON.stringify([script, args]));
  const folder = join(findCacheDir(process.env), "images", `${name}-${inputs.digest("hex").slice(0, 12)}`);
  await mkdir(dirname(folder), { recursive: true });
  await using _ = await waitForLock(`${folder}.lock`, name, console.log);
  if (existsSync(folder)) return folder;
  const partial = `${folder}.partial`;
  await rm(partial, { recursive: true, force: true });
  await mkdir(partial, { recursive: true });
  // If mmdebstrap is killed, its mounts of /dev and /sys must not stay in a folder that the next build deletes.
  const child = spawn("unshare", ["--mount", "sh", "-euc", script, "sh", ...args], {
    cwd: partial,
    env: { ...process.env, ...variables },
    stdio: ["ignore", "inherit", "inherit"],
  });
  await once(child, "exit");
  if (child.exitCode !== 0) throw new Error(`the image ${name} cannot be built; the reason is above`);
  await rename(partial, folder);
  return folder;
}
