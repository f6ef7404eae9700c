/** The archive that does its work in this process: for the worker, and for tests. */
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import type { TargetAccess, TargetLocation } from "#model/backup/archive.ts";
import type { Archive, ArchiveCall } from "./archive.ts";
import { createCodec } from "./format/codec.ts";
import { summaryOf } from "./format/manifest.ts";
import { Repository } from "./format/repository.ts";
import { type JobHost, ownHost } from "./jobs/job-host.ts";
import type { Job } from "./jobs/job.ts";
import { pruneChunks } from "./jobs/prune-chunks.ts";
import { removeEmptyTarget } from "./jobs/remove-target.ts";
import { listBackups, requireManifest, restoreBackup } from "./jobs/restore-backup.ts";
import { scrubChunks } from "./jobs/scrub-chunks.ts";
import { writeBackup } from "./jobs/write-backup.ts";
import { createFolderStore } from "./stores/folder-store.ts";
import type { ObjectStore } from "./stores/object-store.ts";
import { useObjects } from "./stores/target-objects.ts";

export interface DirectArchiveOptions {
  readonly clock: Clock;
  readonly tasks: Tasks;
  /** Default: what this process sees. */
  readonly host?: JobHost;
  /** Tests replace the store. */
  readonly openStore?: (location: TargetLocation) => Promise<ObjectStore>;
  /** Tests lower the number of chunks that a prune or a scrub has in memory. */
  readonly chunksInRound?: number;
}

const PROGRESS_INTERVAL_MS = 1_000;

export function createDirectArchive(options: DirectArchiveOptions): Archive {
  const { clock, tasks, host = ownHost, openStore = openTargetStore, chunksInRound } = options;

  async function runJob<T>(target: TargetAccess, call: ArchiveCall, work: (job: Job) => Promise<T>): Promise<T> {
    const { signal, onProgress } = call;
    const codec = createCodec(target.key);
    using store = await openStore(target.location);
    const repository = new Repository(useObjects(store, clock, signal), codec, target.project);
    const progress = { totalBytes: 0, doneBytes: 0 };
    const report = (): void => {
      const transferredBytes = repository.sentBytes + repository.receivedBytes;
      if (progress.totalBytes > 0) onProgress?.({ ...progress, transferredBytes });
    };
    await using reports = tasks.repeat({ name: "backup_transfer", clock }, async () => {
      report();
      return PROGRESS_INTERVAL_MS;
    });
    reports.start();
    const result = await work({ repository, host, clock, tasks, signal, progress });
    report();
    return result;
  }

  const runChecked: typeof runJob = (target, call, work) =>
    runJob(target, call, async (job) => {
      await job.repository.check();
      return work(job);
    });

  return {
    prepare: (target, call) =>
      runJob(target, call, async ({ repository }) => ({ isNew: await repository.prepare(target.claimant) })),
    tryWriting: (target, call) => runChecked(target, call, ({ repository }) => repository.tryWriting()),
    list: (target, call) =>
      runJob(target, call, async (job) => {
        const file = await job.repository.check();
        if (target.claimant !== undefined) await job.repository.claim(file, target.claimant);
        return listBackups(job);
      }),
    get: (target, id, call) =>
      runChecked(target, call, async (job) => {
        const manifest = await requireManifest(job, id);
        return { ...summaryOf(manifest), settings: manifest.settings };
      }),
    write: (target, request, call) => runChecked(target, call, (job) => writeBackup(job, request)),
    restore: (target, request, call) => runChecked(target, call, (job) => restoreBackup(job, request)),
    scrub: (target, request, call) => runChecked(target, call, (job) => scrubChunks(job, request, chunksInRound)),
    delete: (target, ids, call) =>
      runChecked(target, call, async ({ repository }) => {
        for (const id of ids) await repository.deleteManifest(id);
        await repository.objects.flush();
      }),
    prune: (target, call) => runChecked(target, call, (job) => pruneChunks(job, chunksInRound)),
    removeIfEmpty: (target, call) => runJob(target, call, async (job) => ({ isRemoved: await removeEmptyTarget(job) })),
  };
}

export async function openTargetStore(location: TargetLocation): Promise<ObjectStore> {
  if (location.kind === "folder") return createFolderStore(location.path);
  // Loading the library takes longer than a small backup to a folder.
  const { createS3Store } = await import("./stores/s3-store.ts");
  return createS3Store(location);
}
