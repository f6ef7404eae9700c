/** Reads backups. It takes no lock, so it also works with a target that is full or read-only. */
import { ftruncate, write as writeBytes } from "node:fs";
import { promisify } from "node:util";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { type BackupSummary, isUnreadableBackup, type PartDestination } from "#model/backup/archive.ts";
import { ALLOCATION } from "#nbd/nbd-client.ts";
import { toStorageError } from "#process/storage-error.ts";
import type { BackupList, RestoreRequest } from "../archive.ts";
import {
  type ChunkPlace,
  CHUNKS_IN_PAGE,
  type Manifest,
  type ManifestPart,
  placesIn,
  summaryOf,
  ZEROS,
} from "../format/manifest.ts";
import { CONCURRENT_CHUNKS, type Job } from "./job.ts";
import { openDisk } from "./open-disk.ts";

export async function listBackups({ repository }: Job): Promise<BackupList> {
  const backups: BackupSummary[] = [];
  const unreadable: { id: string; reason: string }[] = [];
  let refusal: unknown;
  await forEachConcurrently(await repository.listBackupIds(), CONCURRENT_CHUNKS, async (id) => {
    try {
      const manifest = await repository.readManifest(id);
      if (manifest !== undefined) backups.push(summaryOf(manifest));
    } catch (error) {
      // One manifest can have another owner, or a KMS key that is disabled.
      if (toBlixardError(error).code === "BACKUP_TARGET_REFUSED") refusal = error;
      else if (!isUnreadableBackup(error)) throw error;
      unreadable.push({ id, reason: toBlixardError(error).message });
    }
  });
  // A target that refuses every backup must not look empty.
  if (refusal !== undefined && backups.length === 0) throw toBlixardError(refusal);
  await repository.check();
  return {
    backups: backups.toSorted(
      (left, right) => right.sequence - left.sequence || right.timeMs - left.timeMs || right.id.localeCompare(left.id),
    ),
    unreadable: unreadable.toSorted((left, right) => left.id.localeCompare(right.id)),
  };
}

/** @throws BlixardError BACKUP_NOT_FOUND, BACKUP_DAMAGED, BACKUP_TOO_NEW */
export async function requireManifest({ repository }: Job, id: string): Promise<Manifest> {
  const manifest = await repository.readManifest(id);
  if (manifest !== undefined) return manifest;
  await repository.check();
  throw new BlixardError("BACKUP_NOT_FOUND", `${repository.objects.name} has no backup ${id}`, {
    hint: "List the backups of the target. This one may have been deleted or pruned.",
  });
}

export async function restoreBackup(job: Job, { id, parts }: RestoreRequest): Promise<void> {
  const manifest = await requireManifest(job, id);
  const wanted = parts.map(({ name, to }) => {
    const part = manifest.parts.find((each) => each.name === name);
    if (part === undefined) throw new BlixardError("BACKUP_NOT_FOUND", `backup ${id} has no part ${name}`);
    return { part, to };
  });
  job.progress.totalBytes = wanted.reduce((sum, { part }) => sum + part.sizeBytes, 0);
  let damage: BlixardError | undefined;
  for (const { part, to } of wanted) {
    try {
      await restorePart(job, part, to);
    } catch (error) {
      job.signal.throwIfAborted();
      const { code, message, cause, hint } = toStorageError(error, part.name);
      // It may have been pruned meanwhile.
      if (code === "BACKUP_DAMAGED") await requireManifest(job, id);
      const failure = new BlixardError(code, `cannot restore ${part.kind} ${part.name}: ${message}`, { cause, hint });
      if (code !== "BACKUP_DAMAGED" || to.kind !== "nowhere") throw damage ?? failure;
      damage ??= failure;
    }
  }
  if (damage !== undefined) throw damage;
}

/** Reads on after a damaged chunk, because the next backup repairs only those that a reader has marked. */
async function verifyPart({ repository, progress }: Job, part: ManifestPart): Promise<void> {
  let damage: BlixardError | undefined;
  function recordDamage(error: unknown): undefined {
    if (toBlixardError(error).code !== "BACKUP_DAMAGED") throw damage ?? error;
    damage ??= toBlixardError(error);
  }
  for (const page of part.pages.keys()) {
    const ids = await repository.readPage(part, page).catch(recordDamage);
    if (ids === undefined) continue;
    await forEachConcurrently(placesIn(part.sizeBytes, page), CONCURRENT_CHUNKS, async ({ index, length }) => {
      await repository.readChunk(ids[index % CHUNKS_IN_PAGE] ?? "", length).catch(recordDamage);
      progress.doneBytes += length;
    });
  }
  if (damage !== undefined) throw damage;
}

type WriteChunk = (place: ChunkPlace, content: Buffer, isZeros: boolean) => Promise<void>;

async function restorePart(job: Job, part: ManifestPart, to: PartDestination["to"]): Promise<void> {
  switch (to.kind) {
    case "nowhere":
      return verifyPart(job, part);
    case "file":
      return restoreFile(job, part, to.path);
    case "nbd": {
      using disk = await openDisk(to, { sizeBytes: part.sizeBytes, contexts: [ALLOCATION] }, job);
      const hadData = to.hasContent ? await disk.findData() : undefined;
      await readChunks(job, part, async ({ index, offset, length }, content, isZeros) => {
        const isEqual = hadData?.[index] === 1 ? content.equals(await disk.read(offset, length)) : isZeros;
        if (!isEqual) await (isZeros ? disk.writeZeros(offset, length) : disk.write(offset, content));
      });
      await disk.flush();
    }
  }
}

async function restoreFile(job: Job, part: ManifestPart, path: string): Promise<void> {
  await using file = await job.host.createFile(path);
  await promisify(ftruncate)(file.fd, part.sizeBytes);
  await readChunks(job, part, async ({ offset, length }, content, isZeros) => {
    // A write may be short when the disk is nearly full.
    for (let done = isZeros ? length : 0; done < length;) {
      done += (await promisify(writeBytes)(file.fd, content, done, length - done, offset + done)).bytesWritten;
    }
  });
  await file.commit();
}

async function readChunks({ repository, progress, signal }: Job, part: ManifestPart, write: WriteChunk): Promise<void> {
  for (const page of part.pages.keys()) {
    const ids = await repository.readPage(part, page);
    await forEachConcurrently(placesIn(part.sizeBytes, page), CONCURRENT_CHUNKS, async (place) => {
      signal.throwIfAborted();
      const id = ids[place.index % CHUNKS_IN_PAGE] ?? "";
      await write(place, await repository.readChunk(id, place.length), id === ZEROS);
      progress.doneBytes += place.length;
    });
  }
}
