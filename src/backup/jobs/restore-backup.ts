/** Reads backups. It takes no lock, so it also works with a target that is full or read-only. */
import { ftruncate, write as writeBytes } from "node:fs";
import { promisify } from "node:util";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError, causeChain, toBlixardError } from "#base/errors.ts";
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
import { CONCURRENT_CHUNKS, type Job, MAXIMUM_READ_ERRORS } from "./job.ts";
import { openDisk } from "./open-disk.ts";

export async function listBackups({ repository }: Job): Promise<BackupList> {
  const backups: BackupSummary[] = [];
  const unreadable: { id: string; reason: string }[] = [];
  const readErrors: BlixardError[] = [];
  await forEachConcurrently(await repository.listBackupIds(), CONCURRENT_CHUNKS, async (id) => {
    try {
      const manifest = await repository.readListedManifest(id);
      if (manifest !== undefined) backups.push(summaryOf(manifest));
    } catch (error) {
      // One manifest can have a bad sector, another owner, or a KMS key that is disabled.
      await repository.tolerateUnreadable(error);
      if (!isUnreadableBackup(error)) readErrors.push(toBlixardError(error));
      unreadable.push({ id, reason: causeChain(error).join(": ") });
    }
  });
  // A target that delivers none of its backups must not look empty.
  const [first, second] = readErrors;
  if (backups.length === 0 && first !== undefined && (second !== undefined || first.code === "BACKUP_TARGET_REFUSED"))
    throw first;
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
  const findings: Findings = { first: undefined, readErrors: 0 };
  for (const { part, to } of wanted) {
    try {
      await (to.kind === "nowhere" ? verifyPart(job, part, findings) : restorePart(job, part, to));
    } catch (error) {
      job.signal.throwIfAborted();
      findings.first ??= failureOf(part, error);
      break;
    }
  }
  if (findings.first === undefined) return;
  // It may have been pruned meanwhile.
  if (findings.first.code === "BACKUP_DAMAGED") await requireManifest(job, id);
  throw findings.first;
}

interface Findings {
  first: BlixardError | undefined;
  readErrors: number;
}

function failureOf({ kind, name }: ManifestPart, error: unknown): BlixardError {
  const { code, message, cause, hint } = toStorageError(error, name);
  return new BlixardError(code, `cannot restore ${kind} ${name}: ${message}`, { cause, hint });
}

/** Reads on after a damaged or unreadable chunk, because the next backup repairs only those that a reader has marked. */
async function verifyPart({ repository, progress }: Job, part: ManifestPart, findings: Findings): Promise<void> {
  async function record(error: unknown): Promise<undefined> {
    const { code } = toBlixardError(error);
    const mayGoOn = code === "BACKUP_TARGET_UNAVAILABLE" && ++findings.readErrors < MAXIMUM_READ_ERRORS;
    if (code !== "BACKUP_DAMAGED" && !mayGoOn) throw error;
    await repository.tolerateUnreadable(error);
    findings.first ??= failureOf(part, error);
  }
  for (const page of part.pages.keys()) {
    const ids = await repository.readPage(part, page).catch(record);
    if (ids === undefined) continue;
    await forEachConcurrently(placesIn(part.sizeBytes, page), CONCURRENT_CHUNKS, async ({ index, length }) => {
      await repository.readChunk(ids[index % CHUNKS_IN_PAGE] ?? "", length).catch(record);
      progress.doneBytes += length;
    });
  }
}

type WriteChunk = (place: ChunkPlace, content: Buffer, isZeros: boolean) => Promise<void>;

async function restorePart(
  job: Job,
  part: ManifestPart,
  to: Exclude<PartDestination["to"], { kind: "nowhere" }>,
): Promise<void> {
  switch (to.kind) {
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
