/** Jobs of backups, and the store's copy of the lists that the targets hold. */
import { equals } from "@bufbuild/protobuf";
import { type Backup, type BackupJob, BackupSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import type { BackupTargetStatus } from "#gen/api/blixard/v1/backup_target_pb.ts";
import type { BackupCheck } from "#gen/api/blixard/v1/vm_pb.ts";
import { hasEnded } from "#kinds/declared/backup/backup-records.ts";
import { noUsage } from "#model/quota.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { settle } from "../kv/compare-and-swap.ts";
import { batchLimits } from "../kv/key-value-limits.ts";
import type { StoreView } from "../cache/store-view.ts";
import type { CallOptions, KeyValue, KeyValueStore } from "../kv/key-value-store.ts";
import { backupJobKey, backupKey, backupListingKey, backupPrefix, vmKey } from "../kv/keys.ts";
import { type LeaderTerm, transactInTerm } from "../kv/leader-term.ts";
import { backupCodec, backupJobCodec, backupListingCodec, vmIntentCodec } from "../records/codecs.ts";
import { applyControlWrites, type BatchOutcome, type ControlWrite } from "../writes/control-batch.ts";
import { type Answered, type OnceRequest, type Operation, settleOnce } from "../writes/operations.ts";
import { withoutQuotas } from "../writes/quota-gate.ts";
import {
  absent,
  combine,
  deleteKey,
  putRecord,
  readRecord,
  replaceRecord,
  unchanged,
} from "../writes/transaction-parts.ts";

/** The leader makes these changes in one transaction. */
export interface JobChange {
  /** Returns the same job to change nothing at all. */
  job(current: BackupJob): BackupJob;
  /** Changes the job's backup. Undefined, as argument or as result, means that it is not listed. */
  readonly backup?: ((current: Backup | undefined) => Backup | undefined) | undefined;
  /** If this VM is missing, nothing changes. */
  readonly vm?: { readonly id: string; change(current: VmIntent): VmIntent } | undefined;
  readonly next?: readonly BackupJob[] | undefined;
}

export interface JobRequest extends Pick<OnceRequest<BackupJob>, "what"> {
  readonly operation: Operation & { readonly project: string };
  readonly jobId: string;
  readonly addsRecords?: boolean;
  /** See `GateOptions`. */
  readonly checkHoldings?: ((view: StoreView, job: BackupJob) => void) | undefined;
}

export interface Listing {
  /** Undefined: the target could not be read. */
  readonly backups: readonly Backup[] | undefined;
  readonly status: BackupTargetStatus;
}

type ListedTarget = Pick<Backup, "project" | "targetId">;

/** Every method throws BlixardError STORE_*, and those with a term NOT_LEADER. */
export interface BackupRepository {
  /**
   * Creates or changes a job, once for each operation ID.
   * @param plan may throw to refuse
   * @throws BlixardError also QUOTA_EXCEEDED
   */
  request(
    request: JobRequest,
    plan: (current: BackupJob | undefined) => Promise<BackupJob>,
    options?: CallOptions,
  ): Promise<Answered<BackupJob>>;
  /** Skips jobs that exist. */
  add(term: LeaderTerm, jobs: readonly BackupJob[]): Promise<BatchOutcome>;
  /** Resolves with the job as it is now. A job that has ended never changes. */
  change(term: LeaderTerm, jobId: string, change: JobChange): Promise<{ job: BackupJob | undefined; revision: bigint }>;
  /** Skips backups that are not listed. Resolves with the revision. @param checks by the IDs of the backups */
  recordDataChecks(term: LeaderTerm, targetId: string, checks: ReadonlyMap<string, BackupCheck>): Promise<bigint>;
  forgetJobs(term: LeaderTerm, jobIds: readonly string[]): Promise<BatchOutcome>;
  forgetTargets(term: LeaderTerm, targetIds: readonly string[]): Promise<BatchOutcome>;
  /**
   * Call it before the target is read. The result makes the copy of the target's list equal to a listing, but keeps what
   * has changed since this call. It resolves with the revision.
   */
  beginListing(target: ListedTarget, options?: CallOptions): Promise<(listing: Listing) => Promise<bigint>>;
}

export function createBackupRepository(store: KeyValueStore, withinQuota = withoutQuotas(store)): BackupRepository {
  /** @param entries the store's copy before the target was read */
  async function storeListing(
    { project, targetId }: ListedTarget,
    entries: readonly KeyValue[],
    { backups, status }: Listing,
    options?: CallOptions,
  ): Promise<bigint> {
    const growth = { project, title: "the list of backups", usage: noUsage };
    const known = new Map(entries.map((entry) => [entry.key, backupCodec.decode(entry)]));
    const found = new Map(backups?.map((backup) => [backupKey(targetId, backup.id), backup]));
    const writes = [...new Set(backups === undefined ? [] : [...known.keys(), ...found.keys()])].flatMap((key) => {
      const before = known.get(key);
      const listed = found.get(key);
      // Only the store has the results of checks.
      const after = listed && { ...listed, dataCheck: before?.value.dataCheck, bootCheck: before?.value.bootCheck };
      if (before !== undefined && after !== undefined && equals(BackupSchema, before.value, after)) return [];
      const change = after ? putRecord(key, backupCodec, after) : deleteKey(key);
      return { compare: [unchanged(key, before)], success: [change] };
    });
    const write = async (batch: typeof writes) => (await withinQuota(growth, combine(batch), options)).succeeded;
    for (const batch of Map.groupBy(writes, (_, index) => Math.floor(index / batchLimits.operations)).values()) {
      if (!(await write(batch))) for (const one of batch) await write([one]);
    }
    const success = [putRecord(backupListingKey(targetId), backupListingCodec, status)];
    return (await store.transact({ compare: [], success }, options)).revision;
  }

  return {
    request: ({ what, operation, jobId, addsRecords = false, checkHoldings }, plan, options) =>
      settleOnce(store, { what, operation, codec: backupJobCodec, options }, async (once) => {
        const key = backupJobKey(jobId);
        const previous = await readRecord(store, key, backupJobCodec, options);
        const next = await plan(previous?.value);
        const growth = { project: operation.project, title: `a job to ${next.kind}`, usage: noUsage, addsRecords };
        return withinQuota(growth, once(next, replaceRecord(key, backupJobCodec, { previous, next })), {
          ...options,
          checkHoldings: checkHoldings && ((view) => checkHoldings(view, next)),
        });
      }),
    add(term, jobs) {
      const writes = jobs.map((job) => ({
        id: job.id,
        compare: [absent(backupJobKey(job.id))],
        operations: [putRecord(backupJobKey(job.id), backupJobCodec, job)],
      }));
      return applyControlWrites(store, term, writes);
    },
    change: (term, jobId, change) => settle(`change job ${jobId}`, () => tryChange(store, term, jobId, change)),
    async recordDataChecks(term, targetId, checks) {
      if (checks.size === 0) return 0n;
      return settle(`record the checks of target ${targetId}`, async () => {
        const { entries } = await store.range(backupPrefix(targetId), { signal: term.signal });
        const writes = entries.flatMap((entry) => {
          const before = backupCodec.decode(entry);
          const dataCheck = checks.get(before.value.id);
          if (dataCheck === undefined) return [];
          const operations = [putRecord(entry.key, backupCodec, { ...before.value, dataCheck })];
          return { id: before.value.id, compare: [unchanged(entry.key, before)], operations };
        });
        const { stale, revision = 0n } = await applyControlWrites(store, term, writes);
        return stale.length === 0 ? { value: revision } : undefined;
      });
    },
    forgetJobs(term, jobIds) {
      const writes = jobIds.map((id) => ({ id, compare: [], operations: [deleteKey(backupJobKey(id))] }));
      return applyControlWrites(store, term, writes);
    },
    forgetTargets(term, targetIds) {
      const writes = targetIds.map((id): ControlWrite => ({
        id,
        compare: [],
        operations: [deleteKey(backupListingKey(id)), { kind: "deletePrefix", prefix: backupPrefix(id) }],
      }));
      return applyControlWrites(store, term, writes);
    },
    async beginListing(target, options) {
      const { entries } = await store.range(backupPrefix(target.targetId), options);
      return (listing) => storeListing(target, entries, listing, options);
    },
  };
}

async function tryChange(store: KeyValueStore, term: LeaderTerm, jobId: string, change: JobChange) {
  const options = { signal: term.signal };
  const key = backupJobKey(jobId);
  const current = await readRecord(store, key, backupJobCodec, options);
  const asItIs = { value: { job: current?.value, revision: current?.modRevision ?? 0n } };
  if (current === undefined || hasEnded(current.value)) return asItIs;
  const job = change.job(current.value);
  if (job === current.value) return asItIs;
  const compare = [unchanged(key, current)];
  const success = [job, ...(change.next ?? [])].map((each) => putRecord(backupJobKey(each.id), backupJobCodec, each));
  if (change.backup !== undefined) {
    const listed = backupKey(job.targetId, job.backupId);
    const before = await readRecord(store, listed, backupCodec, options);
    const after = change.backup(before?.value);
    compare.push(unchanged(listed, before));
    success.push(after === undefined ? deleteKey(listed) : putRecord(listed, backupCodec, after));
  }
  if (change.vm !== undefined) {
    const vm = await readRecord(store, vmKey(change.vm.id), vmIntentCodec, options);
    if (vm === undefined) return asItIs;
    compare.push(unchanged(vmKey(vm.value.id), vm));
    success.push(putRecord(vmKey(vm.value.id), vmIntentCodec, change.vm.change(vm.value)));
  }
  const revision = await transactInTerm(store, term, success, compare);
  return revision === undefined ? undefined : { value: { job, revision } };
}
