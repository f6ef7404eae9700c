/**
 * Reads a share of the chunks of a target, and finds out which backups need a damaged one. It takes no lock, so it holds up
 * neither backups nor prunes.
 *
 * A round reads each of its chunks and pages once, however many backups share it. A large target takes several rounds, so
 * that the chunks in memory do not grow with the target.
 */
import { forEachConcurrently } from "#base/concurrency.ts";
import { type BlixardError, causeChain, toBlixardError } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import { isUnreadableBackup } from "#model/backup/archive.ts";
import type { ScrubRequest, ScrubResult } from "../archive.ts";
import { CHUNKS_IN_PAGE, type ManifestPart, placesIn, ZEROS } from "../format/manifest.ts";
import { manifestKey } from "../format/repository.ts";
import { CHUNKS } from "../stores/object-store.ts";
import { CHUNKS_IN_ROUND, CONCURRENT_CHUNKS, CONCURRENT_REQUESTS, type Job, MAXIMUM_READ_ERRORS } from "./job.ts";

const CHUNK_FOLDERS = 256;

/** The reason why some data cannot be used. Undefined: there is none. */
type Flaw = BlixardError | undefined;

interface Search {
  readonly backupIds: readonly string[];
  /** About so many of the target's chunks are wanted. */
  readonly chunkCount: number;
  isWanted(chunkId: string): boolean;
}

export async function scrubChunks(
  job: Job,
  { share, suspectIds }: ScrubRequest,
  chunksInRound = CHUNKS_IN_ROUND,
): Promise<ScrubResult> {
  const { repository } = job;
  // Over a month, scrubs would mark all old chunks of a bucket that archives them, and the list of marks has a limit.
  repository.marksArchivedChunks = false;
  const marked = await repository.loadDamage();
  const unneeded = new Set(marked);
  // The IDs are hashes, so each folder has about as many.
  const chunkCount = (await repository.objects.list(`${CHUNKS}/00`)).length * CHUNK_FOLDERS;
  const flaws = await findFlaws(job, chunksInRound, {
    backupIds: await repository.listBackupIds(),
    chunkCount: marked.size + (share === undefined ? 0 : chunkCount / share.count),
    isWanted(id) {
      unneeded.delete(id);
      return marked.has(id) || (share !== undefined && wordOf(id, 0) % share.count === share.index);
    },
  });
  // A target that was full or read-only may lack the marks, so only its data can clear a suspect.
  const backupIds = suspectIds.filter((id) => flaws.has(id) && flaws.get(id) === undefined);
  const ofSuspects = await findFlaws(job, chunksInRound, { backupIds, chunkCount, isWanted: () => true });
  const damaged: { id: string; reason: string }[] = [];
  await forEachConcurrently(new Map([...flaws, ...ofSuspects]), CONCURRENT_REQUESTS, async ([id, flaw]) => {
    // A prune may have removed the backup and its chunks meanwhile.
    if (isDamage(flaw) && (await repository.objects.stat(manifestKey(id))) !== undefined)
      damaged.push({ id, reason: causeChain(flaw).join(": ") });
  });
  await forEachConcurrently(unneeded, CONCURRENT_REQUESTS, (id) => repository.forgetDamage(id));
  const intactIds = [...ofSuspects].flatMap(([id, flaw]) => (flaw === undefined ? [id] : []));
  return { readBytes: repository.receivedBytes, damaged, intactIds };
}

/** The first four bytes of an ID decide its share, and the next four its round. */
function wordOf(id: string, index: 0 | 1): number {
  return Number.parseInt(id.slice(8 * index, 8 * index + 8), 16);
}

/** Resolves with the worst flaw of each backup whose manifest was readable in all rounds. */
async function findFlaws(job: Job, chunksInRound: number, search: Search): Promise<ReadonlyMap<string, Flaw>> {
  const { repository } = job;
  const flaws = new Map<string, Flaw>(search.backupIds.map((id) => [id, undefined]));
  const roundCount = Math.max(1, Math.ceil(search.chunkCount / chunksInRound));
  for (let round = 0; round < roundCount; round++) {
    const check = createChecker(job, (id) => wordOf(id, 1) % roundCount === round && search.isWanted(id));
    await forEachConcurrently([...flaws], CONCURRENT_CHUNKS, async ([id, earlier]) => {
      const manifest = await repository
        .readListedManifest(id)
        .catch((error: unknown) => repository.tolerateUnreadable(error));
      if (manifest === undefined) flaws.delete(id);
      else flaws.set(id, worse(earlier, await check(manifest.parts)));
    });
  }
  return flaws;
}

/** An archived chunk cannot be read now, but it can come back. */
function isDamage(flaw: Flaw): boolean {
  return flaw !== undefined && flaw.code !== "BACKUP_ARCHIVED";
}

function worse(left: Flaw, right: Flaw): Flaw {
  return isDamage(left) ? left : (right ?? left);
}

/** A checker goes on after damage, because only marked chunks are repaired. */
function createChecker({ repository, signal }: Job, isWanted: (id: string) => boolean) {
  const pages = new Map<string, Promise<Flaw>>();
  const chunks = new Map<string, Promise<Flaw>>();
  const slots = createSlots(CONCURRENT_CHUNKS);
  let readErrors = 0;

  async function flawOf(read: () => Promise<unknown>): Promise<Flaw> {
    try {
      await slots.run(signal, read);
      return undefined;
    } catch (error) {
      if (!isUnreadableBackup(error) && ++readErrors >= MAXIMUM_READ_ERRORS) throw error;
      await repository.tolerateUnreadable(error);
      return toBlixardError(error);
    }
  }

  async function checkPage(part: ManifestPart, page: number): Promise<Flaw> {
    let ids: readonly string[] = [];
    let worst = await flawOf(async () => (ids = await repository.readPage(part, page)));
    await forEachConcurrently(placesIn(part.sizeBytes, page), CONCURRENT_CHUNKS, async ({ index, length }) => {
      const id = ids[index % CHUNKS_IN_PAGE] ?? ZEROS;
      if (id === ZEROS || !isWanted(id)) return;
      const flaw = await chunks.getOrInsertComputed(id, () => flawOf(() => repository.readChunk(id, length)));
      worst = worse(worst, flaw);
    });
    return worst;
  }

  return async (parts: readonly ManifestPart[]): Promise<Flaw> => {
    let worst: Flaw;
    for (const part of parts)
      for (const [page, id] of part.pages.entries())
        worst = worse(worst, await pages.getOrInsertComputed(id, () => checkPage(part, page)));
    return worst;
  };
}
