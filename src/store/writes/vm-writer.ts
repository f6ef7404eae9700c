/**
 * Sends the transactions that store a VM's intent. It adds what they all need: the IDs of its volumes, its address in its
 * network, the keys that keep these from being deleted, and the check of its project's quotas.
 */
import { isDeepStrictEqual } from "node:util";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { refuseBusyVolumes } from "#kinds/busy-volumes.ts";
import { linksOfVm, withAddress } from "#kinds/vm-links.ts";
import { growthOfVm } from "#model/quota.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { readBack } from "../cache/read-back.ts";
import type { WatchCache } from "../cache/watch-cache.ts";
import { clusterKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore, Transaction, TransactionResult } from "../kv/key-value-store.ts";
import { planLinks } from "./link-writes.ts";
import type { QuotaGate } from "./quota-gate.ts";
import { withVolumes } from "#kinds/volume-changes.ts";

/**
 * The result fails only because of the comparisons of `transactionOf`, which must include the VM's own record.
 * @param before undefined for a new VM
 * @param transactionOf gets the intent to store, and may be called again
 * @throws BlixardError OBJECT_NOT_FOUND, NETWORK_FULL, QUOTA_EXCEEDED, STORE_*
 */
export type VmWriter = (
  change: { readonly before: VmIntent | undefined; readonly next: VmIntent },
  transactionOf: (intent: VmIntent) => Transaction,
  options?: CallOptions,
) => Promise<TransactionResult & { readonly intent: VmIntent }>;

export interface VmWriterOptions {
  readonly store: KeyValueStore;
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  readonly clock: Clock;
  readonly withinQuota: QuotaGate;
}

export function createVmWriter({ store, cache, clock, withinQuota }: VmWriterOptions): VmWriter {
  return async ({ before, next }, transactionOf, options) => {
    const catchUp = (revision: bigint) => readBack(cache, clock, revision, options?.signal);

    function decide() {
      const view = cache.snapshot();
      refuseBusyVolumes(view, before, next);
      const intent = withAddress(view, before, withVolumes(view, before, next));
      return { intent, ...planLinks(view, { ...intent, kind: "vm" }, linksOfVm(before), linksOfVm(intent)) };
    }

    async function plan() {
      try {
        return decide();
      } catch (error) {
        if (!(error instanceof BlixardError)) throw error;
        // The cache may lack what another server has just written, so only a current view may refuse.
        await catchUp(
          (await store.transact({ compare: [], success: [{ kind: "get", key: clusterKey }] }, options)).revision,
        );
        return decide();
      }
    }

    // Each lost race means that another request has got an address, so this ends.
    for (let links = await plan(); ;) {
      const { intent, compare, operations } = links;
      const own = transactionOf(intent);
      const transaction = { ...own, compare: [...own.compare, ...compare], success: [...own.success, ...operations] };
      const result = await withinQuota(growthOfVm(before, intent), transaction, options);
      if (result.succeeded || compare.length === 0) return { ...result, intent };
      await catchUp(result.revision);
      links = await plan();
      if (isDeepStrictEqual(links.compare, compare)) return { ...result, intent };
    }
  };
}

/** This writer knows neither networks nor quotas. */
export function plainVmWriter(store: KeyValueStore): VmWriter {
  return async ({ next }, transactionOf, options) => ({
    ...(await store.transact(transactionOf(next), options)),
    intent: next,
  });
}
