/** The cluster's own record, created when the first node starts. */
import { settle } from "../kv/compare-and-swap.ts";
import { clusterKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { checkStoreFormat, STORE_FORMAT } from "../kv/store-format.ts";
import { type Cluster, clusterCodec } from "../records/cluster-codec.ts";
import { putRecord, readRecord, unchanged } from "../writes/transaction-parts.ts";

export interface ClusterRepository {
  /**
   * Returns the existing record, or stores `proposed` if there is none.
   * @throws BlixardError VERSION_UNSUPPORTED if a newer release has written the store; STORE_*
   */
  ensure(proposed: Omit<Cluster, "storeFormat">, options?: CallOptions): Promise<Cluster>;
  get(options?: CallOptions): Promise<Cluster | undefined>;
}

export function createClusterRepository(store: KeyValueStore): ClusterRepository {
  return {
    ensure: (proposed, options) =>
      settle("create the cluster's record", async () => {
        const read = await readRecord(store, clusterKey, clusterCodec, options);
        if (read !== undefined) {
          checkStoreFormat(read.value.storeFormat, "the store");
          return read;
        }
        const value = { ...proposed, storeFormat: STORE_FORMAT };
        const { succeeded } = await store.transact(
          { compare: [unchanged(clusterKey, read)], success: [putRecord(clusterKey, clusterCodec, value)] },
          options,
        );
        return succeeded ? { value } : undefined;
      }),
    get: async (options) => (await readRecord(store, clusterKey, clusterCodec, options))?.value,
  };
}
