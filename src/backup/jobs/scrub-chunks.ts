/**
 * Reads a share of the chunks of a target, and finds out which backups need a damaged one. It takes no lock, so it holds up
 * neither backups nor prunes. Each chunk and each page is read once, however many backups share it.
 */
import { forEachConcurrently } from "#base/concurrency.ts";
import { type BlixardError, causeChain, toBlixardError } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import { isUnreadableBackup } from "#model/backup/archive.ts";
import type { ScrubRequest, ScrubResult } from "../archive.ts";
import { CHUNKS_IN_PAGE, type ManifestPart, placesIn, ZEROS } from "../format/manifest.ts";
import { manifestKey } from "../format/repository.ts";
import { CONCURRENT_CHUNKS, type Job, MAXIMUM_READ_ERRORS } from "./job.ts";

/** The reason why some data cannot be used. Undefined: there is none. */
type Flaw = BlixardError | undefined;

export async function scrubChunks(job: Job, { share, suspectIds }: ScrubRequest): Promise<ScrubResult> {
  const { repository } = job;
  const marked = await repository.loadDamage();
  const unneeded = new Set(marked);
  const checkerOf = createCheckers(job);
  const checkShare = checkerOf((id) => {
    unneeded.delete(id);
    return marked.has(id) || (share !== undefined && Number.parseInt(id.slice(0, 8), 16) % share.count === share.index);
  });
  const checkAll = checkerOf(() => true);
  const suspects = new Set(suspectIds);
  const damaged: { id: string; reason: string }[] = [];
  const intactIds: string[] = [];
  await forEachConcurrently(await repository.listBackupIds(), CONCURRENT_CHUNKS, async (id) => {
    const manifest = await repository
      .readListedManifest(id)
      .catch((error: unknown) => repository.tolerateUnreadable(error));
    if (manifest === undefined) return;
    // A target that was full or read-only may lack the marks, so only its data can clear a suspect.
    const flaw = (await checkShare(manifest.parts)) ?? (suspects.has(id) ? await checkAll(manifest.parts) : undefined);
    if (flaw === undefined && suspects.has(id)) intactIds.push(id);
    // A prune may have removed the backup and its chunks meanwhile.
    else if (isDamage(flaw) && (await repository.objects.stat(manifestKey(id))) !== undefined)
      damaged.push({ id, reason: causeChain(flaw).join(": ") });
  });
  for (const id of unneeded) await repository.forgetDamage(id);
  return { readBytes: repository.receivedBytes, damaged, intactIds };
}

/** An archived chunk cannot be read now, but it can come back. */
function isDamage(flaw: Flaw): boolean {
  return flaw !== undefined && flaw.code !== "BACKUP_ARCHIVED";
}

function worse(left: Flaw, right: Flaw): Flaw {
  return isDamage(left) ? left : (right ?? left);
}

/** Each checker reads the chunks that it wants, and goes on after damage, because only marked chunks are repaired. */
function createCheckers({ repository, signal }: Job) {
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

  async function checkPage(part: ManifestPart, page: number, isWanted: (id: string) => boolean): Promise<Flaw> {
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

  return (isWanted: (id: string) => boolean) => {
    const pages = new Map<string, Promise<Flaw>>();
    return async (parts: readonly ManifestPart[]): Promise<Flaw> => {
      let worst: Flaw;
      for (const part of parts)
        for (const [page, id] of part.pages.entries())
          worst = worse(worst, await pages.getOrInsertComputed(id, () => checkPage(part, page, isWanted)));
      return worst;
    };
  };
}
