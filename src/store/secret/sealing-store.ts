/**
 * Encrypts records with secrets on their way into the store, and decrypts them on their way out. Repositories and the
 * cache work above it, and snapshots below it.
 *
 * The record `key-id` names the present key, and each encrypted write compares that record.
 */
import { create } from "@bufbuild/protobuf";
import { type ClusterKeyRecord, ClusterKeyRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { settle } from "../kv/compare-and-swap.ts";
import type { CallOptions, KeyValue, KeyValueStore, RangeResult, WatchEvent } from "../kv/key-value-store.ts";
import { clusterKeyIdKey } from "../kv/keys.ts";
import { clusterKeyCodec } from "../records/codecs.ts";
import type { Versioned } from "../records/record-codec.ts";
import { readRecord, replaceRecord, unchanged } from "../writes/transaction-parts.ts";
import type { Keyring } from "./keyring.ts";
import { publicPartOf } from "./public-part.ts";
import { isSealed, openRecord, parseSealed, sealRecord } from "./sealed-record.ts";

/** No codec accepts this, so readers report the one record as corrupt, and go on with the others. */
const UNREADABLE = Uint8Array.of(0xff);

export function createSealingStore(raw: KeyValueStore, keyring: Keyring): KeyValueStore {
  /** It may be outdated, because each write compares it. */
  let lastKnown: Versioned<ClusterKeyRecord> | undefined;

  async function open(entry: KeyValue): Promise<KeyValue> {
    if (!isSealed(entry)) return entry;
    const sealed = parseSealed(entry);
    return { ...entry, value: (sealed && openRecord(sealed, await keyring.find(sealed.seal.keyId))) ?? UNREADABLE };
  }

  const openIfFound = async (entry: KeyValue | undefined) => entry && open(entry);
  const openEvent = async (event: WatchEvent): Promise<WatchEvent> =>
    event.kind === "put" ? { ...event, entry: await open(event.entry) } : event;
  const openPage = async (page: RangeResult): Promise<RangeResult> =>
    page.entries.some(isSealed) ? { ...page, entries: await Array.fromAsync(page.entries, open) } : page;

  const transactSealed: KeyValueStore["transact"] = async (transaction, options) => {
    const { compare, success } = transaction;
    const publicParts = success.map((each) => (each.kind === "put" ? publicPartOf(each) : undefined));
    if (publicParts.every((part) => part === undefined)) return raw.transact(transaction, options);
    for (let present = (lastKnown ??= await ensureClusterKey(raw, keyring, options)); ;) {
      const { keyId } = present.value;
      const key = await keyring.find(keyId);
      const sealed = success.map((each, index) => {
        const part = publicParts[index];
        return each.kind === "put" && part ? { ...each, value: sealRecord(each, part, keyId, key) } : each;
      });
      // Nothing is written with a key after it has been replaced.
      const guarded = [...compare, unchanged(clusterKeyIdKey, present)];
      const result = await raw.transact({ ...transaction, compare: guarded, success: sealed }, options);
      const latest = result.succeeded ? present : await ensureClusterKey(raw, keyring, options);
      if (latest.modRevision === present.modRevision) return result;
      present = lastKnown = latest;
    }
  };

  return {
    get: (key, options) => raw.get(key, options).then(openIfFound),
    range: (prefix, options) => raw.range(prefix, options).then(openPage),
    async *pages(prefixes, options) {
      for await (const page of raw.pages(prefixes, options)) yield openPage(page);
    },
    async transact(transaction, options) {
      const result = await transactSealed(transaction, options);
      if (!result.gets.some((entry) => entry !== undefined && isSealed(entry))) return result;
      return { ...result, gets: await Array.fromAsync(result.gets, openIfFound) };
    },
    async *watch(...request) {
      for await (const batch of raw.watch(...request)) {
        const hasSealed = batch.events.some((event) => event.kind === "put" && isSealed(event.entry));
        yield hasSealed ? { ...batch, events: await Array.fromAsync(batch.events, openEvent) } : batch;
      }
    },
    grantLease: (ttlMs, options) => raw.grantLease(ttlMs, options),
    renewLease: (leaseId) => raw.renewLease(leaseId),
    revokeLease: (leaseId, options) => raw.revokeLease(leaseId, options),
    close: () => raw.close(),
  };
}

/**
 * Returns the record that names the present key. An empty store gets this server's newest key, so that a saved key file
 * stays valid, or else a new one.
 */
export function ensureClusterKey(
  raw: KeyValueStore,
  keyring: Keyring,
  options?: CallOptions,
): Promise<Versioned<ClusterKeyRecord>> {
  return settle("find the cluster's key", async () => {
    const previous = await readRecord(raw, clusterKeyIdKey, clusterKeyCodec, options);
    if (previous !== undefined) return { value: previous };
    const keyId = [...(await keyring.all()).keys()].at(-1) ?? (await keyring.create());
    const next = create(ClusterKeyRecordSchema, { keyId });
    const result = await raw.transact(replaceRecord(clusterKeyIdKey, clusterKeyCodec, { previous, next }), options);
    return result.succeeded ? { value: { value: next, modRevision: result.revision } } : undefined;
  });
}
