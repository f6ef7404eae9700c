/** The cluster's own record, created when the first node starts. */
import { settle } from "../kv/compare-and-swap.ts";
import { clusterKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { type Cluster, clusterCodec } from "../records/cluster-codec.ts";
import { absent, putRecord, readRecord } from "../writes/transaction-parts.ts";

export interface ClusterRepository {
  /** Returns the existing record, or stores `proposed` if there is none. */
  ensure(proposed: Cluster, options?: CallOptions): Promise<Cluster>;
  get(options?: CallOptions): Promise<Cluster | undefined>;
}

export function createClusterRepository(store: KeyValueStore): ClusterRepository {
  return {
    ensure: (proposed, options) =>
      settle("create the cluster's record", async () => {
        const result = await store.transact(
          {
            compare: [absent(clusterKey)],
            success: [putRecord(clusterKey, clusterCodec, proposed)],
            failure: [{ kind: "get", key: clusterKey }],
          },
          options,
        );
        if (result.succeeded) return { value: proposed };
        const [existing] = result.gets;
        return existing && { value: clusterCodec.decode(existing).value };
      }),
    get: async (options) => (await readRecord(store, clusterKey, clusterCodec, options))?.value,
  };
}
