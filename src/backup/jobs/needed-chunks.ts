/** Finds out which chunks the backups of a target need. A prune deletes nothing unless that is known of all backups. */
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { chunkKey, manifestKey, type Repository } from "../format/repository.ts";
import { CONCURRENT_CHUNKS } from "./job.ts";

export interface Candidates<T> {
  /** The keys are the IDs of chunks that no manifest has named so far. */
  readonly unused: Map<string, T>;
  readonly seenPages: Set<string>;
}

/** Removes the needed chunks from the candidates. @throws BlixardError BACKUP_DAMAGED, BACKUP_ARCHIVED, BACKUP_TOO_NEW */
export async function keepNeeded(repository: Repository, { unused, seenPages }: Candidates<unknown>): Promise<void> {
  let awaited: BlixardError | undefined;

  /** Objects take hours to return from an archive, so one prune asks for all of them before it fails. */
  async function read<T>(id: string, key: string, reading: Promise<T>): Promise<T | undefined> {
    try {
      return await reading;
    } catch (error) {
      await repository.tolerateUnreadable(error);
      const { code, message, cause, hint } = toBlixardError(error);
      // Another prune may have removed its pages.
      if ((await repository.objects.stat(manifestKey(id))) === undefined) return undefined;
      const problem = `cannot prune, because the chunks of backup ${id} are unknown: ${message}`;
      if (code !== "BACKUP_ARCHIVED" || !(await repository.objects.unarchive(key)))
        throw new BlixardError(code, problem, {
          cause,
          hint: code === "BACKUP_DAMAGED" ? "Delete this backup." : hint,
        });
      awaited ??= new BlixardError(code, problem, { cause, hint: ARCHIVE_HINT });
      return undefined;
    }
  }

  await forEachConcurrently(await repository.listBackupIds(), CONCURRENT_CHUNKS, async (id) => {
    const manifest = await read(id, manifestKey(id), repository.readListedManifest(id));
    for (const part of manifest?.parts ?? []) {
      for (const [page, pageId] of part.pages.entries()) {
        if (seenPages.has(pageId)) continue;
        const chunkIds = await read(id, chunkKey(pageId), repository.readPage(part, page));
        if (chunkIds === undefined) continue;
        for (const chunkId of [pageId, ...chunkIds]) unused.delete(chunkId);
        seenPages.add(pageId);
      }
    }
  });
  if (awaited !== undefined) throw awaited;
}

const ARCHIVE_HINT =
  "The bucket was asked to restore what a prune must read, so a later prune continues. Exclude the target from the bucket's rules for archiving.";
