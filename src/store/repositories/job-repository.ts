/** Changes the runs of jobs on any server. It reads the store itself, because a cache could permit a second start. */
import { jobKind } from "#kinds/declared/job/job.ts";
import { distrustRuns, type GuestStart, permitStart } from "#kinds/declared/job/runs.ts";
import { settle } from "../kv/compare-and-swap.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import { kindPrefix, objectKey } from "../kv/keys.ts";
import { objectCodec } from "../records/codecs.ts";
import { putRecord, readRecord, unchanged } from "../writes/transaction-parts.ts";

export interface JobRepository {
  /** Resolves with whether the guest may start. Repeating it has no further effect. @throws BlixardError STORE_* */
  permitStart(start: GuestStart): Promise<boolean>;
}

export function createJobRepository(store: KeyValueStore): JobRepository {
  const codec = objectCodec(jobKind);
  return {
    permitStart(start) {
      const { name, project, owner } = start.vm;
      const key = objectKey({ kind: jobKind.name, project, name: owner?.name ?? "" });
      return settle(`permit the start of VM ${name}`, async () => {
        const job = await readRecord(store, key, codec);
        const assigned = job && permitStart(job.value, start);
        if (job === undefined || assigned === undefined) return { value: false };
        if (assigned === job.value.assigned) return { value: true };
        const success = [putRecord(key, codec, { ...job.value, assigned })];
        const { succeeded } = await store.transact({ compare: [unchanged(key, job)], success });
        return succeeded ? { value: true } : undefined;
      });
    },
  };
}

/** Call this after a recovery from a snapshot, before any server runs. */
export async function distrustJobs(store: KeyValueStore, timeMs: number): Promise<void> {
  const codec = objectCodec(jobKind);
  for (const entry of (await store.range(`${kindPrefix("objects")}${jobKind.name}/`)).entries) {
    const job = codec.decode(entry).value;
    const next = { ...job, assigned: distrustRuns(job, timeMs) };
    await store.transact({ compare: [], success: [putRecord(entry.key, codec, next)] });
  }
}
