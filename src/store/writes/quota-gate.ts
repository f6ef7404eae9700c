/**
 * Sends the transactions that create or grow something in a project, if the project exists and its quotas allow it.
 *
 * Usage is not stored, so it cannot drift: it is the sum in the cache. Every transaction that grows under a quota also
 * writes one guard key, and compares it with the revision that the cache has reached. So no other growth is missing
 * from the sum that it was checked against, whichever server wrote it. What shrinks needs no guard.
 *
 * Such transactions would all conflict. Each server therefore lets them wait, and sends as many as fit as one:
 *
 *   read the guard ─► the cache reaches it ─► check each ─► one transaction ─► the next ones
 *
 * Without a quota, a transaction only compares its project's record, in case a quota is being set. The same guard
 * protects holdings, such as the number of objects. Only one such transaction of a project is sent at a time.
 */
import { BlixardError } from "#base/errors.ts";
import { withDeadline } from "#base/waiting.ts";
import { useOfProject } from "#kinds/links.ts";
import { projectNotFound } from "#model/not-found.ts";
import { SHARED } from "#model/project.ts";
import { addUsage, findExceeded, grows, type Growth, growthOnly, hasQuota, type Usage } from "#model/quota.ts";
import type { Tracing } from "#telemetry/port.ts";
import { checkQuota, checkRecords, findQuotas, roomOf } from "../cache/check-quota.ts";
import { type CachedStore, readBack } from "../cache/read-back.ts";
import type { StoreView } from "../cache/store-view.ts";
import { planGroups } from "../kv/joined-transactions.ts";
import type { CallOptions, KeyValueStore, Transaction, TransactionResult } from "../kv/key-value-store.ts";
import { objectKey, quotaGuardKey } from "../kv/keys.ts";
import { combine, getKey, type RevisionCompare, unchanged } from "./transaction-parts.ts";
import { createWriteRates, writeLimits } from "./write-rates.ts";

/**
 * Works like `KeyValueStore.transact`. It fails only because of the transaction's own comparisons.
 * @throws BlixardError QUOTA_EXCEEDED, OBJECT_NOT_FOUND, STORE_*
 */
export type QuotaGate = (growth: Growth, transaction: Transaction, options?: GateOptions) => Promise<TransactionResult>;

export interface GateOptions extends CallOptions {
  /** Checks a quota on holdings, with every competing write in the view. @throws BlixardError QUOTA_EXCEEDED */
  readonly checkHoldings?: ((view: StoreView) => void) | undefined;
}

export interface QuotaGateOptions extends CachedStore {
  readonly tracing: Pick<Tracing, "run">;
}

/** Returns a gate for writers that add nothing, or restore what existed. */
export function withoutQuotas(store: KeyValueStore): QuotaGate {
  return (_growth, transaction, options) => store.transact(transaction, options);
}

interface Waiting extends Pick<GateOptions, "signal" | "checkHoldings"> {
  readonly growth: Growth;
  readonly transaction: Transaction;
  readonly resolve: (result: TransactionResult) => void;
  readonly reject: (error: unknown) => void;
}

/** With the guard and the cluster's key, they fill what `batchLimits` leaves free. */
const MAXIMUM_PROJECTS = 6;
/** Three servers let this much of a project's large writes pass at once. */
const UNGUARDED_ROOM_BYTES = 3 * writeLimits.burstBytes;
const CACHE_TIMEOUT_MS = 10_000;
/** Each lost race means that another server has succeeded, so this is only reached if something is broken. */
const MAXIMUM_LOST_RACES = 1_000;

export function createQuotaGate({ store, cache, clock, tracing }: QuotaGateOptions): QuotaGate {
  /** The API limits the number of calls, and so this. */
  const waiting = new Set<Waiting>();
  const awaitRate = createWriteRates(clock);
  let isSending = false;

  async function catchUp(revision: bigint): Promise<StoreView> {
    if (cache.snapshot().revision >= revision) return cache.snapshot();
    await withDeadline(clock, CACHE_TIMEOUT_MS, undefined, (until) => cache.waitForRevision(revision, until)).catch(
      (cause: unknown) => {
        throw new BlixardError("STORE_UNAVAILABLE", "this server's copy of the store is out of date", { cause });
      },
    );
    return cache.snapshot();
  }

  /** Undefined if one of `conditions` has failed. The cache then has the change. */
  async function transactIf(conditions: readonly RevisionCompare[], own: Transaction, options?: CallOptions) {
    const reads = conditions.map(({ key }) => getKey(key));
    const result = await store.transact(
      { compare: [...conditions, ...own.compare], success: own.success, failure: [...reads, ...(own.failure ?? [])] },
      options,
    );
    if (result.succeeded) return result;
    const hold = conditions.every(({ equals }, index) => (result.gets[index]?.modRevision ?? 0n) === equals);
    if (hold) return { ...result, gets: result.gets.slice(conditions.length) };
    await readBack(cache, clock, result.revision, options?.signal);
    return undefined;
  }

  async function sendWaiting(): Promise<void> {
    let maximumCount = Number.POSITIVE_INFINITY;
    let lostRaces = 0;
    while (waiting.size > 0) {
      let group: readonly Waiting[] = [...waiting];
      try {
        const guard = await store.get(quotaGuardKey);
        const view = await catchUp(guard?.modRevision ?? 0n);
        group = planGroups(chooseFitting(waiting, view).slice(0, maximumCount))[0] ?? [];
        if (group.length === 0) continue;
        const projects = [...new Set(group.map(({ growth }) => growth.project))].slice(0, MAXIMUM_PROJECTS);
        group = group.filter(({ growth }) => projects.includes(growth.project));
        const conditions = [unchanged(quotaGuardKey, guard), ...projects.map((each) => projectUnchanged(view, each))];
        const result = await transactIf(conditions, joinGroup(group));
        if (result === undefined) {
          if (++lostRaces === MAXIMUM_LOST_RACES) throw tooManyRaces();
          continue;
        }
        // Halving finds the one whose comparison has failed.
        const isSettled = result.succeeded || group.length === 1;
        maximumCount = isSettled ? Number.POSITIVE_INFINITY : Math.ceil(group.length / 2);
        if (!isSettled) continue;
        for (const each of group) each.resolve(result);
      } catch (error) {
        for (const each of group) each.reject(error);
      }
      for (const each of group) waiting.delete(each);
      lostRaces = 0;
    }
    isSending = false;
  }

  function enqueue(growth: Growth, transaction: Transaction, options: GateOptions | undefined) {
    return new Promise<TransactionResult>((resolve, reject) => {
      waiting.add({ ...options, growth, transaction, resolve, reject });
      if (isSending) return;
      isSending = true;
      // Belongs to none of the callers' traces.
      tracing.run(undefined, sendWaiting).catch(reject);
    });
  }

  return async (growth, transaction, options) => {
    const { project } = growth;
    const checkHoldings = planHoldingsCheck(cache.snapshot(), growth, transaction, options);
    const bytes = transaction.success.reduce((sum, each) => sum + (each.kind === "put" ? each.value.length : 0), 0);
    const turn = awaitRate(project, bytes, options?.signal);
    if (turn !== undefined) await turn;
    if (checkHoldings !== undefined) return enqueue(growth, transaction, { ...options, checkHoldings });
    if (project === SHARED || !grows(growth.usage)) return store.transact(transaction, options);
    for (let race = 0; race < MAXIMUM_LOST_RACES; race++) {
      let view = cache.snapshot();
      if (view.objectRevision(useOfProject(project)) === undefined) {
        // Another server may have created it just now.
        const stored = await store.get(objectKey(useOfProject(project)), options);
        if (stored === undefined) throw projectNotFound(project);
        view = await catchUp(stored.modRevision);
      }
      if (hasQuota(findQuotas(view, project))) return enqueue(growth, transaction, options);
      // The project may still have a quota on its holdings, such as kept data.
      checkQuota(view, growth);
      const result = await transactIf([projectUnchanged(view, project)], transaction, options);
      if (result !== undefined) return result;
    }
    throw tooManyRaces();
  };
}

/**
 * Returns the check that the guard must protect, if there is one. Every project has a quota on its records, but VMs
 * are created without the guard while that is far away.
 * @throws BlixardError QUOTA_EXCEEDED
 */
function planHoldingsCheck(now: StoreView, growth: Growth, transaction: Transaction, options: GateOptions = {}) {
  if (growth.addsRecords !== true) return options.checkHoldings;
  const added = checkRecords(now, growth, transaction);
  const needsGuard =
    (added.objectCount > 0 && roomOf(now, growth.project, "objectCount") < Infinity) ||
    (added.recordBytes > 0 && roomOf(now, growth.project, "recordBytes") < UNGUARDED_ROOM_BYTES);
  if (!needsGuard) return options.checkHoldings;
  return (view: StoreView): void => {
    checkRecords(view, growth, transaction);
    options.checkHoldings?.(view);
  };
}

/** Settles and removes those that cannot be sent. Returns those that fit their quotas together. */
function chooseFitting(waiting: Set<Waiting>, view: StoreView): readonly Waiting[] {
  const planned = new Map<string, Usage>();
  return [...waiting].filter((each) => {
    const { project, usage } = each.growth;
    try {
      each.signal?.throwIfAborted();
      const before = planned.get(project);
      // Only what is stored refuses a request, because the others here may still fail.
      if (before === undefined) {
        checkQuota(view, each.growth);
        each.checkHoldings?.(view);
      } else if (each.checkHoldings !== undefined) return false;
      else if (findExceeded(findQuotas(view, project), before, usage) !== undefined) return false;
      planned.set(project, addUsage(before ?? view.usageOf(project), growthOnly(usage)));
      return true;
    } catch (error) {
      waiting.delete(each);
      each.reject(error);
      return false;
    }
  });
}

function projectUnchanged(view: StoreView, project: string): RevisionCompare {
  const used = useOfProject(project);
  return unchanged(objectKey(used), { modRevision: view.objectRevision(used) ?? 0n });
}

function joinGroup(group: readonly Waiting[]): Transaction {
  const transactions = group.map(({ transaction }) => transaction);
  const guard = { kind: "put", key: quotaGuardKey, value: new Uint8Array() } as const;
  const failure = transactions.length === 1 ? (transactions[0]?.failure ?? []) : [];
  return { ...combine([...transactions, { success: [guard] }]), failure };
}

function tooManyRaces(): BlixardError {
  return new BlixardError("STORE_CONFLICT", "other servers keep changing the usage of projects", {
    hint: "Try again.",
  });
}
