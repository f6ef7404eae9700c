/**
 * Removes the chunks that no manifest needs. It looks for them without a lock, which takes most of the time. With the
 * lock, it reads the manifests again and deletes; a backup that begins then waits only for one batch of deletions.
 *
 * It handles a large target in several rounds, so its memory does not grow with the target.
 */
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { PruneResult } from "../archive.ts";
import { CHUNK_ID, type Manifest } from "../format/manifest.ts";
import { chunkKey, CHUNKS, manifestKey } from "../format/repository.ts";
import { TEMPORARY_FOLDER } from "../stores/object-store.ts";
import { CONCURRENT_CHUNKS, CONCURRENT_REQUESTS, type Job } from "./job.ts";
import { takeLock } from "./target-lock.ts";

const CHUNKS_IN_ROUND = 500_000;
const DELETIONS_IN_BATCH = 256;
const TEMPORARY_FILE = /^[0-9a-f-]{36}$/;
/** No write takes this long, and no clock should be this wrong. */
const TEMPORARY_AGE_MS = 24 * 3_600_000;

interface Round {
  /** Sizes of the chunks that no manifest has named so far. */
  readonly unused: Map<string, number>;
  readonly seenPages: Set<string>;
}

export async function pruneChunks(job: Job, chunksInRound = CHUNKS_IN_ROUND): Promise<PruneResult> {
  const { objects } = job.repository;
  const result = { removedChunks: 0, freedBytes: 0, isComplete: true };
  const folders = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));
  while (folders.length > 0 && result.isComplete) {
    const round: Round = { unused: new Map(), seenPages: new Set() };
    while (folders.length > 0 && round.unused.size < chunksInRound) {
      await forEachConcurrently(folders.splice(0, CONCURRENT_CHUNKS), CONCURRENT_CHUNKS, async (folder) => {
        for (const { name, sizeBytes } of await objects.list(`${CHUNKS}/${folder}`)) {
          if (CHUNK_ID.test(name) && name.startsWith(folder)) round.unused.set(name, sizeBytes);
        }
      });
    }
    await keepNeeded(job, round);
    if (round.unused.size > 0) result.isComplete = await deleteUnused(job, round, result);
  }
  for (const { name, modifiedMs } of await objects.list(TEMPORARY_FOLDER)) {
    const isLeft = TEMPORARY_FILE.test(name) && job.clock.now() - modifiedMs > TEMPORARY_AGE_MS;
    if (isLeft) await objects.delete(`${TEMPORARY_FOLDER}/${name}`);
  }
  return { ...result, ...(objects.keepsVersions() && { keepsVersions: true }) };
}

/** @returns false if it gave way to a backup */
async function deleteUnused(job: Job, round: Round, result: { removedChunks: number; freedBytes: number }) {
  const { objects } = job.repository;
  await using lock = await takeLock(objects, "prune", job);
  if (await lock.hasOpponent()) return false;
  await keepNeeded(job, round);
  // Otherwise, a deleted manifest could return after a power failure, without its chunks.
  await objects.flush();
  const remaining = [...round.unused];
  while (remaining.length > 0) {
    if (await lock.hasOpponent()) return false;
    await forEachConcurrently(remaining.splice(-DELETIONS_IN_BATCH), CONCURRENT_REQUESTS, async ([id, sizeBytes]) => {
      lock.requireFresh();
      await objects.delete(chunkKey(id));
      result.removedChunks++;
      result.freedBytes += sizeBytes;
    });
  }
  return true;
}

async function keepNeeded(job: Job, round: Round): Promise<void> {
  const { repository } = job;
  await forEachConcurrently(await repository.listBackupIds(), CONCURRENT_CHUNKS, async (id) => {
    try {
      const manifest = await repository.readListedManifest(id);
      if (manifest !== undefined) await keepChunksOf(job, manifest, round);
    } catch (error) {
      await repository.tolerateUnreadable(error);
      const { code, message, cause, hint } = toBlixardError(error);
      // Another prune may have removed its pages.
      if ((await repository.objects.stat(manifestKey(id))) === undefined) return;
      throw new BlixardError(code, `cannot prune, because the chunks of backup ${id} are unknown: ${message}`, {
        cause,
        hint: code === "BACKUP_DAMAGED" ? "Delete this backup." : hint,
      });
    }
  });
}

async function keepChunksOf({ repository }: Job, { parts }: Manifest, { unused, seenPages }: Round): Promise<void> {
  for (const part of parts) {
    for (const [page, pageId] of part.pages.entries()) {
      if (seenPages.has(pageId)) continue;
      for (const id of [pageId, ...(await repository.readPage(part, page))]) unused.delete(id);
      seenPages.add(pageId);
    }
  }
}
