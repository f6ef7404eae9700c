/**
 * Finds out which chunks the deleted backups in a bucket with versions need. While a manifest has versions, the bucket's
 * owner can bring its backup back. Shared chunks are older than a manifest, so their Object Lock ends first, and would not
 * keep a locked backup whole.
 */
import { basename } from "node:path";
import { forEachConcurrently } from "#base/concurrency.ts";
import { toBlixardError } from "#base/errors.ts";
import { isUnreadableBackup } from "#model/backup/archive.ts";
import { ZEROS } from "../format/manifest.ts";
import { chunkKey, type Repository } from "../format/repository.ts";
import type { HiddenObject } from "../stores/hidden-objects.ts";
import type { ObjectVersion } from "../stores/object-store.ts";
import { CONCURRENT_CHUNKS } from "./job.ts";
import type { Candidates } from "./needed-chunks.ts";

/** A program that deletes a whole target may reach some chunks before the manifests. */
const DELETION_SPAN_MS = 24 * 3_600_000;

/** Removes the chunks that these manifests need, or may need, from the candidates. */
export async function keepRecoverable(
  repository: Repository,
  manifests: readonly HiddenObject[],
  candidates: Candidates<HiddenObject>,
): Promise<void> {
  let firstUnknownMs = Infinity;
  await forEachConcurrently(manifests, CONCURRENT_CHUNKS, async ({ versions, deletedMs }) => {
    for (const version of versions.filter(({ isMarker }) => !isMarker)) {
      if (await keepChunksOf(repository, version, candidates).catch(unlessUnreadable)) continue;
      firstUnknownMs = Math.min(firstUnknownMs, deletedMs);
      return;
    }
  });
  if (firstUnknownMs === Infinity) return;
  // A chunk is deleted after all manifests that need it.
  for (const [id, { deletedMs }] of candidates.unused)
    if (!(deletedMs + DELETION_SPAN_MS < firstUnknownMs)) candidates.unused.delete(id);
}

/** Returns false if the bucket no longer has all that names the chunks. */
async function keepChunksOf(
  repository: Repository,
  version: ObjectVersion,
  { unused, seenPages }: Candidates<unknown>,
): Promise<boolean> {
  const { objects } = repository;
  const object = await objects.getVersion(version);
  if (object === undefined) return false;
  for (const part of (await repository.decodeManifest(basename(version.key), object)).parts) {
    for (const [page, pageId] of part.pages.entries()) {
      if (pageId === ZEROS || seenPages.has(pageId)) continue;
      const stored = (await objects.listVersions(chunkKey(pageId))).find(({ isMarker }) => !isMarker);
      const content = stored && (await objects.getVersion(stored));
      const chunkIds = content && (await repository.decodePage(part, page, content));
      if (chunkIds === undefined) return false;
      for (const chunkId of [pageId, ...chunkIds]) unused.delete(chunkId);
      seenPages.add(pageId);
    }
  }
  return true;
}

/** The credentials may lack the right to read versions. */
function unlessUnreadable(error: unknown): false {
  if (isUnreadableBackup(error) || toBlixardError(error).code === "BACKUP_TARGET_REFUSED") return false;
  throw error;
}
