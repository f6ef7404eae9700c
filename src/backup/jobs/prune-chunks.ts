/**
 * Removes the chunks that no manifest needs. It looks for them without a lock, which takes most of the time. With the
 * lock, it reads the manifests again and deletes; a backup that begins then waits only for one batch of deletions.
 *
 * It handles a large target in several rounds, so its memory does not grow with the target. In a bucket with versions, a
 * second sweep removes what deletions have only hidden, unless a hidden manifest needs it.
 */
import { randomUUID } from "node:crypto";
import { basename } from "node:path";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BACKUP_ID } from "#model/backup/archive.ts";
import type { PruneResult } from "../archive.ts";
import { CHUNK_ID } from "../format/manifest.ts";
import { chunkKey } from "../format/repository.ts";
import { createRemover, findHidden, type HiddenObject } from "../stores/hidden-objects.ts";
import { BACKUPS, CHUNKS, DAMAGED, LOCKS, TEMPORARY_FOLDER } from "../stores/object-store.ts";
import { keepRecoverable } from "./hidden-backups.ts";
import { CHUNKS_IN_ROUND, CONCURRENT_CHUNKS, CONCURRENT_REQUESTS, type Job } from "./job.ts";
import { type Candidates, keepNeeded } from "./needed-chunks.ts";
import { LOCK_NAME, takeLock } from "./target-lock.ts";

const DELETIONS_IN_BATCH = 256;
const TEMPORARY_FILE = /^[0-9a-f-]{36}$/;
const DAY_MS = 24 * 3_600_000;
/** No write takes this long. */
const TEMPORARY_AGE_MS = DAY_MS;
/** The owner of a bucket has this long to bring back a manifest that another program has deleted. */
const HIDDEN_MANIFEST_AGE_MS = 30 * DAY_MS;

interface Sweep<T> {
  /** Returns the candidates in a folder of chunks, with their IDs. */
  find(folder: string): Promise<readonly (readonly [string, T])[]>;
  /** Removes those from the candidates that must stay, although no listed backup needs them. */
  spare?(round: Candidates<T>): Promise<void>;
  remove(id: string, chunk: T): Promise<void>;
}

export async function pruneChunks(job: Job, chunksInRound = CHUNKS_IN_ROUND): Promise<PruneResult> {
  const { objects } = job.repository;
  const result = { removedChunks: 0, freedBytes: 0 };
  const isComplete = await sweepUnused<number>(job, chunksInRound, {
    find: async (folder) => (await objects.list(folder)).map(({ name, sizeBytes }) => [name, sizeBytes]),
    async remove(id, sizeBytes) {
      await objects.delete(chunkKey(id));
      result.removedChunks++;
      result.freedBytes += sizeBytes;
    },
  });
  const temporary = (await objects.list(TEMPORARY_FOLDER)).filter(({ name }) => TEMPORARY_FILE.test(name));
  for (const { name } of await olderThan(job, TEMPORARY_AGE_MS, temporary, ({ modifiedMs }) => modifiedMs))
    await objects.delete(`${TEMPORARY_FOLDER}/${name}`);
  const hidden = isComplete ? await sweepHidden(job, chunksInRound) : undefined;
  const pruned = { ...result, isComplete };
  if (objects.evidenceOfVersions() !== "markers" && !hidden?.freedBytes && !hidden?.keptBytes) return pruned;
  const { keptBytes, ...freed } = hidden ?? { freedBytes: 0, keptBytes: result.freedBytes };
  return { ...pruned, ...freed, ...(keptBytes > 0 && { keptBytes }) };
}

/** Returns undefined if the bucket has no versions, or does not list them. */
async function sweepHidden(job: Job, chunksInRound: number) {
  const { objects } = job.repository;
  const manifests = objects.evidenceOfVersions() === "none" ? undefined : await findOwn(job, BACKUPS, BACKUP_ID);
  if (manifests === undefined) return undefined;
  const old = await olderThan(job, HIDDEN_MANIFEST_AGE_MS, manifests, ({ deletedMs }) => deletedMs);
  await removeAll(job, old);
  const result = { freedBytes: 0, keptBytes: 0 };
  const remove = createRemover(objects);
  const isComplete = await sweepUnused<HiddenObject>(job, chunksInRound, {
    async find(folder) {
      const chunks = (await findOwn(job, folder, CHUNK_ID)) ?? [];
      result.keptBytes += chunks.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
      return chunks.map((chunk) => [basename(chunk.key), chunk]);
    },
    async spare(round) {
      // A manifest that was deleted during this prune counts too.
      const hidden = await findOwn(job, BACKUPS, BACKUP_ID);
      if (hidden === undefined) round.unused.clear();
      else await keepRecoverable(job.repository, hidden, round);
    },
    async remove(_id, chunk) {
      if (!(await remove(chunk))) return;
      result.freedBytes += chunk.sizeBytes;
      result.keptBytes -= chunk.sizeBytes;
    },
  });
  const names = { [LOCKS]: LOCK_NAME, [DAMAGED]: CHUNK_ID, [TEMPORARY_FOLDER]: TEMPORARY_FILE };
  for (const [folder, name] of Object.entries(names)) await removeAll(job, (await findOwn(job, folder, name)) ?? []);
  return { ...result, isComplete };
}

/** A bucket may have other data in these folders. */
async function findOwn({ repository }: Job, folder: string, name: RegExp) {
  const hidden = await findHidden(repository.objects, `${folder}/`);
  return hidden?.filter(({ key }) => name.test(key.slice(folder.length + 1)));
}

async function removeAll({ repository }: Job, hidden: readonly HiddenObject[]): Promise<void> {
  const remove = createRemover(repository.objects);
  await forEachConcurrently(hidden, CONCURRENT_REQUESTS, async (object) => void (await remove(object)));
}

/** The clock of the node or that of the target may be ahead, so both must agree. */
async function olderThan<T>(job: Job, ageMs: number, items: readonly T[], timeMsOf: (item: T) => number) {
  const old = items.filter((item) => job.clock.now() - timeMsOf(item) > ageMs);
  if (old.length === 0) return old;
  const { objects } = job.repository;
  const name = randomUUID();
  await objects.put(`${TEMPORARY_FOLDER}/${name}`, Buffer.alloc(0));
  const written = (await objects.list(TEMPORARY_FOLDER)).find((object) => object.name === name);
  await objects.delete(`${TEMPORARY_FOLDER}/${name}`);
  return old.filter((item) => written !== undefined && written.modifiedMs - timeMsOf(item) > ageMs);
}

/** @returns false if it gave way to a backup */
async function sweepUnused<T>(job: Job, chunksInRound: number, sweep: Sweep<T>): Promise<boolean> {
  const folders = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));
  while (folders.length > 0) {
    const round: Candidates<T> = { unused: new Map(), seenPages: new Set() };
    while (folders.length > 0 && round.unused.size < chunksInRound) {
      await forEachConcurrently(folders.splice(0, CONCURRENT_CHUNKS), CONCURRENT_CHUNKS, async (folder) => {
        for (const [id, chunk] of await sweep.find(`${CHUNKS}/${folder}`)) {
          if (CHUNK_ID.test(id) && id.startsWith(folder)) round.unused.set(id, chunk);
        }
      });
    }
    await keepWanted(job, round, sweep);
    if (round.unused.size > 0 && !(await removeUnused(job, round, sweep))) return false;
  }
  return true;
}

async function keepWanted<T>({ repository }: Job, round: Candidates<T>, sweep: Sweep<T>): Promise<void> {
  await keepNeeded(repository, round);
  if (round.unused.size > 0) await sweep.spare?.(round);
}

/** @returns false if it gave way to a backup */
async function removeUnused<T>(job: Job, round: Candidates<T>, sweep: Sweep<T>): Promise<boolean> {
  const { objects } = job.repository;
  await using lock = await takeLock(objects, "prune", job);
  if (await lock.hasOpponent()) return false;
  await keepWanted(job, round, sweep);
  // Otherwise, a deleted manifest could return after a power failure, without its chunks.
  await objects.flush();
  const remaining = [...round.unused];
  while (remaining.length > 0) {
    if (await lock.hasOpponent()) return false;
    await forEachConcurrently(remaining.splice(-DELETIONS_IN_BATCH), CONCURRENT_REQUESTS, async ([id, chunk]) => {
      lock.requireFresh();
      await sweep.remove(id, chunk);
    });
  }
  return true;
}
