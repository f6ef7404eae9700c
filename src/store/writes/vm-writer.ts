/**
 * Sends the transactions that store a VM's intent. It adds what they all need: the IDs of its volumes, its address in its
 * network, the versions of its secrets, the keys that keep these from being deleted, and the check of its project's
 * quotas.
 */
import { isDeepStrictEqual } from "node:util";
import { requireMountOptions } from "#disks/volumes/mount-options.ts";
import { wantedSettings } from "#model/vm/vm-intent.ts";
import { refuseBusyVolumes } from "#disks/volumes/busy-volumes.ts";
import { refuseVolumesOfGroups } from "#kinds/declared/group/kept-volumes.ts";
import { overrideView } from "#kinds/kind.ts";
import { linksOfVm, withAddress } from "#kinds/declared/vm-links.ts";
import { planFormerNetwork } from "#model/network/former-network.ts";
import { addUsage, growthOfVm, noUsage, type Usage } from "#model/quota.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { checkSuspension } from "../cache/check-quota.ts";
import { type CachedStore, decideOnView, readBack } from "../cache/read-back.ts";
import type { StoreView } from "../cache/store-view.ts";
import type { CallOptions, Transaction, TransactionResult } from "../kv/key-value-store.ts";
import { planLinks } from "./link-writes.ts";
import type { QuotaGate } from "./quota-gate.ts";
import { withVolumes } from "#disks/volumes/volume-changes.ts";
import { withPinnedSecrets } from "#kinds/declared/secret/vm-secrets.ts";

/**
 * The result fails only because of the comparisons of `transactionOf`, which must include the VM's own record.
 * @param before undefined for a new VM
 * @param transactionOf gets the intent to store, and may be called again
 * @throws BlixardError OBJECT_NOT_FOUND, NETWORK_FULL, INVALID_ARGUMENT, VALUE_TAKEN, QUOTA_EXCEEDED, STORE_*
 */
export type VmWriter = (
  change: { readonly before: VmIntent | undefined; readonly next: VmIntent },
  transactionOf: (intent: VmIntent) => Transaction,
  options?: VmWriteOptions,
) => Promise<TransactionResult>;

export interface VmWriteOptions extends CallOptions {
  readonly reservedAddresses?: ReadonlySet<string> | undefined;
  /** The transaction also changes objects that the VM uses. They count towards the same quotas. */
  readonly otherChanges?: { applyTo(view: StoreView): StoreView; readonly usage: Usage };
}

export interface WriterOptions extends CachedStore {
  readonly withinQuota: QuotaGate;
}

function withFormerNetwork(view: StoreView, before: VmIntent | undefined, next: VmIntent): VmIntent {
  const vm = before && view.vm(before.id);
  const formerNetwork = vm && planFormerNetwork({ ...vm, intent: before }, next);
  return formerNetwork === next.formerNetwork ? next : { ...next, formerNetwork };
}

export function createVmWriter({ withinQuota, ...cached }: WriterOptions): VmWriter {
  return async ({ before, next }, transactionOf, options) => {
    function decide(stored: StoreView) {
      const view = options?.otherChanges?.applyTo(stored) ?? stored;
      refuseBusyVolumes(view, before, next);
      requireMountOptions(view, before && wantedSettings(before).spec, wantedSettings(next).spec);
      refuseVolumesOfGroups(view, before, next);
      const addressed = withAddress(
        overrideView(view, { reservedAddresses: options?.reservedAddresses }),
        before,
        withVolumes(view, before, withPinnedSecrets(view, before, next)),
      );
      const intent = withFormerNetwork(view, before, addressed);
      return { intent, ...planLinks(view, { ...intent, kind: "vm" }, linksOfVm(before), linksOfVm(intent)) };
    }

    const suspends = next.suspension === "requested" && before?.desiredState !== "stopped";
    const checkHoldings = suspends ? (view: StoreView) => checkSuspension(view, next) : undefined;

    // Each lost race means that another request has got an address, so this ends.
    for (let links = await decideOnView(cached, options?.signal, decide); ;) {
      const { intent, compare, operations } = links;
      const own = transactionOf(intent);
      const transaction = { ...own, compare: [...own.compare, ...compare], success: [...own.success, ...operations] };
      const growth = growthOfVm(before, intent);
      const usage = addUsage(growth.usage, options?.otherChanges?.usage ?? noUsage);
      const result = await withinQuota({ ...growth, usage }, transaction, { ...options, checkHoldings });
      if (result.succeeded || compare.length === 0) return result;
      await readBack(cached.cache, cached.clock, result.revision, options?.signal);
      links = await decideOnView(cached, options?.signal, decide);
      if (isDeepStrictEqual(links.compare, compare)) return result;
    }
  };
}
