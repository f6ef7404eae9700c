/**
 * Stores a partial download until the import has succeeded, so that an interrupted one can continue. Each has a
 * directory `<hash of the address>.<pid>`. To continue the download of a process that has ended, it is renamed, which
 * only one process can do.
 */
import { createHash } from "node:crypto";
import { mkdir, open, readdir, readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { systemCodeOf } from "#base/system-error.ts";

export type PartialDownload = Awaited<ReturnType<typeof openContent>>;

const RETENTION_MS = 7 * 24 * 3600_000;

/** @param directory for all downloads of this user */
export async function openPartialDownload(
  directory: string,
  url: URL,
  { processId, nowMs }: { readonly processId: number; readonly nowMs: number },
): Promise<PartialDownload> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const id = createHash("sha256").update(url.href).digest("hex").slice(0, 32);
  const own = join(directory, `${id}.${processId}`);
  for (const name of await readdir(directory)) {
    const [ofId, pid] = name.split(".");
    const path = join(directory, name);
    if (Number(pid) !== processId && isRunning(Number(pid))) continue;
    if (ofId === id) await rename(path, own).catch(() => undefined);
    else if (nowMs - ((await stat(path, { throwIfNoEntry: false }))?.mtimeMs ?? nowMs) > RETENTION_MS)
      await rm(path, { recursive: true, force: true });
  }
  await mkdir(own, { recursive: true, mode: 0o700 });
  return openContent(own);
}

async function openContent(directory: string) {
  const path = join(directory, "content");
  const validatorPath = join(directory, "validator");
  const file = await open(path, "a", 0o600);
  const partial = {
    path,
    /** This is the ETag or date of the content. Without one, the download cannot continue. */
    validator: (await readFile(validatorPath, "utf8").catch(() => "")) || undefined,
    sizeBytes: (await file.stat()).size,
    /** Deletes the content and stores the validator of the next one. */
    async restart(next: string | undefined): Promise<void> {
      // The validator is removed first, so that new content never has an old one.
      await rm(validatorPath, { force: true });
      await file.truncate(0);
      partial.sizeBytes = 0;
      partial.validator = next;
      if (next !== undefined) await writeFile(validatorPath, next, { mode: 0o600 });
    },
    async append(piece: Uint8Array): Promise<void> {
      await file.appendFile(piece);
      partial.sizeBytes += piece.length;
    },
    close: () => file.close(),
    remove: () => rm(directory, { recursive: true, force: true }),
  };
  return partial;
}

/**
 * Returns whether any process has this ID, even another one by now. Daemons use `isAlive` in src/process/identity.ts.
 */
function isRunning(pid: number): boolean {
  if (!Number.isInteger(pid) || pid <= 0) return false;
  try {
    return process.kill(pid, 0);
  } catch (error) {
    // It exists but belongs to another user.
    return systemCodeOf(error) === "EPERM";
  }
}
