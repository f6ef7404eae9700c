/**
 * Writes one backup: lock, chunks, pages, and last the manifest.
 *
 * A chunk that has not changed since an earlier backup is not read, but only if the target can still deliver it. So
 * each backup is complete by itself, whatever became of the earlier one.
 */
import { fstat, read } from "node:fs";
import { promisify } from "node:util";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { type BackupSummary, type ChangeHint, isUnreadableBackup, type PartSource } from "#model/backup/archive.ts";
import { ALLOCATION, bitmapContext } from "#nbd/nbd-client.ts";
import type { WriteRequest } from "../archive.ts";
import {
  type ChunkPlace,
  chunkCountOf,
  CHUNKS_IN_PAGE,
  FORMAT_VERSION,
  type Manifest,
  type ManifestPart,
  placesIn,
  summaryOf,
  ZEROS,
} from "../format/manifest.ts";
import { CONCURRENT_CHUNKS, CONCURRENT_REQUESTS, type Job } from "./job.ts";
import { openDisk } from "./open-disk.ts";
import { ABANDONED_MS, takeLock, type TargetLock } from "./target-lock.ts";

const MAXIMUM_SETTINGS_BYTES = 4 * 2 ** 20;
const PRUNE_POLL_MS = 500;
const MAXIMUM_PASSES = 3;

interface Totals {
  dataBytes: number;
  readBytes: number;
}

export async function writeBackup(job: Job, request: WriteRequest): Promise<BackupSummary> {
  const { repository, clock, progress } = job;
  const { description, settings, hint } = request;
  checkRequest(request);
  const startMs = clock.monotonicMs();
  const existing = await repository.readManifest(description.id);
  if (existing !== undefined) return summaryOf(existing);
  progress.totalBytes = request.parts.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);

  await using lock = await takeLock(repository.objects, "backup", job);
  await awaitPrunes(job, lock);
  await repository.keepTargetFileReadable();
  const { parts, totals } = await writeParts(job, request, lock);

  const manifest: Manifest = {
    version: FORMAT_VERSION,
    ...description,
    ...totals,
    addedBytes: repository.sentBytes,
    durationMs: Math.round(clock.monotonicMs() - startMs),
    mark: hint?.mark,
    settings,
    parts,
  };
  await repository.check();
  await lock.confirm();
  await repository.writeManifest(manifest);
  await lock.confirm().catch(async (error: unknown) => {
    // This process stood still, and a prune may have missed the manifest.
    if (toBlixardError(error).code === "BACKUP_INTERRUPTED") await repository.deleteManifest(manifest.id);
    throw error;
  });
  return summaryOf(manifest);
}

/** A scrub may mark a chunk after this backup has reused it. Another pass then writes that chunk again. */
async function writeParts(job: Job, request: WriteRequest, lock: TargetLock) {
  const { repository, progress } = job;
  await repository.loadDamage();
  const earlier = await findEarlier(job, request.hint);
  for (let pass = 0; pass < MAXIMUM_PASSES; pass++) {
    const totals: Totals = { dataBytes: 0, readBytes: 0 };
    const parts: ManifestPart[] = [];
    progress.doneBytes = 0;
    for (const source of request.parts) {
      const before = earlier?.parts.find(
        ({ name, sizeBytes }) => name === source.name && sizeBytes === source.sizeBytes,
      );
      parts.push(await writePart(job, source, before, { lock, totals }));
    }
    if (!(await needsAny(job, parts, await repository.loadDamage()))) return { parts, totals };
  }
  throw new BlixardError("BACKUP_INTERRUPTED", `chunks in ${repository.objects.name} keep getting damaged`, {
    hint: "Check the drives of the target.",
  });
}

async function needsAny(
  { repository }: Job,
  parts: readonly ManifestPart[],
  ids: ReadonlySet<string>,
): Promise<boolean> {
  for (const part of ids.size === 0 ? [] : parts) {
    for (const [page, pageId] of part.pages.entries()) {
      const chunkIds = ids.has(pageId) ? undefined : await repository.readPage(part, page).catch(ignoreUnreadable);
      if (chunkIds?.some((id) => id !== ZEROS && ids.has(id)) ?? true) return true;
    }
  }
  return false;
}

function checkRequest({ settings, parts }: WriteRequest): void {
  if (Buffer.byteLength(settings) > MAXIMUM_SETTINGS_BYTES) {
    throw new BlixardError("INVALID_ARGUMENT", "the settings of the VM are too large for a backup");
  }
  if (new Set(parts.map(({ name }) => name)).size < parts.length) {
    throw new BlixardError("INVALID_ARGUMENT", "two parts of the backup have the same name");
  }
}

/** A prune that runs gives way within seconds. One that has crashed on another machine leaves its lock for longer. */
async function awaitPrunes({ repository, clock, signal }: Job, lock: TargetLock): Promise<void> {
  const untilMs = clock.monotonicMs() + ABANDONED_MS + 2 * 60_000;
  while (await lock.hasOpponent()) {
    if (clock.monotonicMs() > untilMs) {
      throw new BlixardError("BACKUP_TARGET_UNAVAILABLE", `a prune keeps ${repository.objects.name} locked`, {
        hint: "Find the node that prunes this target. If there is none, delete the objects `locks/prune-*`.",
      });
    }
    await clock.delay(PRUNE_POLL_MS, signal);
  }
}

async function findEarlier({ repository }: Job, hint: ChangeHint | undefined): Promise<Manifest | undefined> {
  if (hint?.since === undefined) return undefined;
  const manifest = await repository
    .readManifest(hint.since.backupId)
    .catch((error: unknown) => repository.tolerateUnreadable(error));
  return manifest?.mark === hint.since.mark ? manifest : undefined;
}

function ignoreUnreadable(error: unknown): undefined {
  if (!isUnreadableBackup(error)) throw error;
  return undefined;
}

async function writePart(
  job: Job,
  source: PartSource,
  before: ManifestPart | undefined,
  { lock, totals }: { readonly lock: TargetLock; readonly totals: Totals },
): Promise<ManifestPart> {
  const { repository, progress, signal } = job;
  const { name, kind, sizeBytes, from } = source;
  const unreadable = (cause: unknown): never => {
    signal.throwIfAborted();
    throw new BlixardError("BACKUP_INTERRUPTED", `cannot read ${kind} ${name}`, { cause, hint: "Try again." });
  };
  await using opened = new AsyncDisposableStack();
  const reader = await openPart(job, source, before, opened).catch(unreadable);
  const pages: string[] = [];
  for (let page = 0; page * CHUNKS_IN_PAGE < chunkCountOf(sizeBytes); page++) {
    const places = placesIn(sizeBytes, page);
    const hasPage = before !== undefined && (await repository.hasUsableChunk(before.pages[page] ?? ""));
    const known = hasPage ? await repository.readPage(before, page).catch(ignoreUnreadable) : undefined;
    const ids = places.map(() => ZEROS);
    const toRead: ChunkPlace[] = [];
    const settle = ({ index, length }: ChunkPlace, id: string): void => {
      ids[index % CHUNKS_IN_PAGE] = id;
      progress.doneBytes += length;
      if (id !== ZEROS) totals.dataBytes += length;
    };
    await forEachConcurrently(places, CONCURRENT_REQUESTS, async (place) => {
      const id = reader.isUnchanged(place.index) ? known?.[place.index % CHUNKS_IN_PAGE] : undefined;
      if (!reader.mayHaveData(place.index)) settle(place, ZEROS);
      else if (id !== undefined && (await repository.hasUsableChunk(id))) settle(place, id);
      else toRead.push(place);
    });
    toRead.sort((left, right) => left.index - right.index);
    await forEachConcurrently(toRead, CONCURRENT_CHUNKS, async (place) => {
      signal.throwIfAborted();
      lock.requireFresh();
      const content = await reader.read(place.offset, place.length).catch(unreadable);
      totals.readBytes += place.length;
      settle(place, await repository.writeChunk(content));
    });
    pages.push(await repository.writePage(ids));
  }
  return { name, kind, sizeBytes, sha256: from.kind === "file" ? from.sha256 : undefined, pages };
}

/** Chunks are given by their index. */
interface PartReader {
  mayHaveData(index: number): boolean;
  isUnchanged(index: number): boolean;
  read(offset: number, length: number): Promise<Buffer>;
}

async function openPart(
  job: Job,
  { from, sizeBytes }: PartSource,
  before: ManifestPart | undefined,
  opened: AsyncDisposableStack,
): Promise<PartReader> {
  switch (from.kind) {
    case "zeros":
      return { mayHaveData: () => false, isUnchanged: () => false, read: async (_, length) => Buffer.alloc(length) };
    case "file": {
      const { fd } = opened.use(await job.host.openFile(from.path));
      if ((await promisify(fstat)(fd)).size !== sizeBytes)
        throw new Error(`${from.path} does not have ${sizeBytes} bytes`);
      return {
        mayHaveData: () => true,
        isUnchanged: () => from.sha256 !== undefined && from.sha256 === before?.sha256,
        async read(offset, length) {
          const { buffer, bytesRead } = await promisify(read)(fd, Buffer.allocUnsafe(length), 0, length, offset);
          if (bytesRead < length) throw new Error(`${from.path} was truncated`);
          return buffer;
        },
      };
    }
    case "nbd": {
      const changes = before === undefined || from.bitmap === undefined ? undefined : bitmapContext(from.bitmap);
      const contexts = changes === undefined ? [ALLOCATION] : [ALLOCATION, changes];
      const disk = opened.use(await openDisk(from, { sizeBytes, contexts }, job));
      // A trim marks all free space as changed, so ranges without data are not read.
      const data = await disk.findData();
      const changed = changes === undefined ? undefined : await disk.findChanges(changes);
      return {
        mayHaveData: (index) => data[index] === 1,
        isUnchanged: (index) => changed?.[index] === 0,
        read: disk.read,
      };
    }
  }
}
