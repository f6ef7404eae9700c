/** The cluster's own record, created when the first node starts. */
import { settle } from "../kv/compare-and-swap.ts";
import { clusterKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { checkStoreFormat, STORE_FORMAT } from "../kv/store-format.ts";
import { type Cluster, clusterCodec } from "../records/codecs.ts";
import { readRecord, replaceRecord } from "../writes/transaction-parts.ts";

/**
 * Returns the existing record, or stores `proposed` if there is none.
 * @throws BlixardError VERSION_UNSUPPORTED if a newer release has written the store; STORE_*
 */
export function ensureCluster(store: KeyValueStore, proposed: Omit<Cluster, "storeFormat">, options?: CallOptions) {
  return settle("create the cluster's record", async () => {
    const previous = await readRecord(store, clusterKey, clusterCodec, options);
    if (previous !== undefined) {
      checkStoreFormat(previous.value.storeFormat, "the store");
      return previous;
    }
    const next = { ...proposed, storeFormat: STORE_FORMAT };
    const { succeeded } = await store.transact(replaceRecord(clusterKey, clusterCodec, { previous, next }), options);
    return succeeded ? { value: next } : undefined;
  });
}

export async function readCluster(store: KeyValueStore): Promise<Cluster | undefined> {
  return (await readRecord(store, clusterKey, clusterCodec))?.value;
}
