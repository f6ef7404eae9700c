/** Stores the progress of a replacement of the certificate authorities, and which removed servers call for one. */
import { authorityLimits, type ClusterAuthorities } from "#model/access/authority.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import type { CallOptions, KeyValueStore, Transaction } from "../kv/key-value-store.ts";
import { authoritiesKey, kindPrefix, nodeKeysKey, serverPartKey } from "../kv/keys.ts";
import { type LeaderTerm, termCompare } from "../kv/leader-term.ts";
import { settle } from "../kv/compare-and-swap.ts";
import { accessTokenCodec, authoritiesCodec, emptyAnswerCodec, nodeKeysCodec } from "../records/codecs.ts";
import { type Operation, settleOnce } from "../writes/operations.ts";
import { combine, deleteKey, putRecord, readRecord, replaceRecord, unchanged } from "../writes/transaction-parts.ts";
import { projectUses } from "./access-repository.ts";

/** Returns the same object if nothing is to change. */
export type PlanAuthorities = (current: ClusterAuthorities) => Promise<ClusterAuthorities>;

/** Each change also deletes all tokens, because their secrets follow from the key of an old authority. */
export interface ReplacementRepository {
  /** Resolves with the revision. @throws BlixardError OPERATION_ID_REUSED, STORE_* */
  begin(operation: Operation, plan: PlanAuthorities, options?: CallOptions): Promise<bigint>;
  /**
   * Resolves with the revision.
   * @param options with a `term`, the change is made only while that lasts
   * @throws BlixardError STORE_*
   */
  change(plan: PlanAuthorities, options?: CallOptions & { readonly term?: LeaderTerm }): Promise<bigint>;
}

export function createReplacementRepository(store: KeyValueStore): ReplacementRepository {
  /** @param complete adds the caller's own parts to the transaction */
  async function attempt(plan: PlanAuthorities, complete: (own: Transaction) => Transaction, options?: CallOptions) {
    const previous = await readRecord(store, authoritiesKey, authoritiesCodec, options);
    if (previous === undefined) throw new Error("the cluster has no certificate authority");
    const next = await plan(previous.value);
    const isChanged = next !== previous.value;
    const prefix = kindPrefix("tokens");
    const tokens = isChanged ? (await store.range(prefix, options)).entries : [];
    const changes = [putRecord(authoritiesKey, authoritiesCodec, next), { kind: "deletePrefix", prefix } as const];
    const own = { compare: [unchanged(authoritiesKey, previous)], success: isChanged ? changes : [] };
    const result = await store.transact(complete(own), options);
    if (!result.succeeded) return result;
    // They do not fit into one transaction. If this fails, they go when the token would have expired.
    for (const { id, projects } of tokens.map((entry) => accessTokenCodec.decode(entry).value)) {
      const success = projectUses("token", id, projects).map(({ key }) => deleteKey(key));
      if (success.length > 0) await store.transact({ compare: [], success }, options);
    }
    return result;
  }

  return {
    async begin(operation, plan, options) {
      const request = { what: "replace the certificate authorities", operation, codec: emptyAnswerCodec, options };
      return (await settleOnce(store, request, (once) => attempt(plan, (own) => once({}, own), options))).revision;
    },
    change: (plan, { term, ...options } = {}) =>
      settle("continue to replace the certificate authorities", async () => {
        const inTerm = term && { compare: [termCompare(term)] };
        const { succeeded, revision } = await attempt(plan, (own) => combine([own, inTerm]), options);
        return succeeded ? { value: revision } : undefined;
      }),
  };
}

/** Records in the removal of a node that it is or was a server, and so has had a copy of the store. */
export async function recordRemovedServer(
  store: KeyValueStore,
  { id: nodeId, server }: NodeRegistration,
  options?: CallOptions,
): Promise<Transaction> {
  const [part, keys, previous] = await Promise.all([
    store.get(serverPartKey(nodeId), options),
    readRecord(store, nodeKeysKey(nodeId), nodeKeysCodec, options),
    readRecord(store, authoritiesKey, authoritiesCodec, options),
  ]);
  // Without keys, it was removed before.
  if ((part === undefined && !server) || keys === undefined || previous === undefined)
    return { compare: [], success: [] };
  const keyFingerprints = keys.value.keys.slice(-authorityLimits.keysOfRemovedServer).map((key) => key.fingerprint);
  const removedServers = [...previous.value.removedServers, { nodeId, keyFingerprints, isCovered: false }];
  const next = { ...previous.value, removedServers: removedServers.slice(-authorityLimits.removedServers) };
  return replaceRecord(authoritiesKey, authoritiesCodec, { previous, next });
}
