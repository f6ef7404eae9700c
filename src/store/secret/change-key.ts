/** Moves the store to a new key: with its secrets, or without those whose key is lost. All functions take the raw store. */
import { create } from "@bufbuild/protobuf";
import { type ClusterKeyRecord, ClusterKeyRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { unlessThrown } from "#base/errors.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { TRASH } from "#kinds/kind.ts";
import { describeObject } from "#kinds/object-errors.ts";
import type { CallOptions, KeyValue, KeyValueStore, StoreOperation } from "../kv/key-value-store.ts";
import { authoritiesKey, clusterKeyIdKey, kindPrefix, parseKey } from "../kv/keys.ts";
import { authoritiesCodec, clusterKeyCodec, objectCodec } from "../records/codecs.ts";
import { findAnswer, type Once, type Operation, settleOnce } from "../writes/operations.ts";
import { deleteKey, putRecord, unchanged } from "../writes/transaction-parts.ts";
import type { ClusterKeys, Keyring } from "./keyring.ts";
import { openRecord, parseSealed, prefixesWithSecrets, publicPartOf, type StoredRecord } from "./sealed-record.ts";
import { createSealingStore } from "./sealing-store.ts";

/**
 * Makes a key the present one, once for each operation ID, and encrypts all secrets with it. Returns its ID.
 * @param prepare returns the ID of a new key, which the servers have saved
 * @throws BlixardError OPERATION_ID_REUSED, STORE_*; errors of `prepare`
 */
export async function replaceKey(
  { raw, keyring }: { readonly raw: KeyValueStore; readonly keyring: Keyring },
  operation: Operation,
  prepare: () => Promise<string>,
  options: CallOptions,
): Promise<string> {
  const store = createSealingStore(raw, keyring);
  const earlier = await findAnswer(store, operation, clusterKeyCodec, options);
  const record = earlier?.value ?? create(ClusterKeyRecordSchema, { keyId: await prepare() });
  const change = { compare: [], success: [putRecord(clusterKeyIdKey, clusterKeyCodec, record)] };
  const attempt = (once: Once<ClusterKeyRecord>) => store.transact(once(record, change), options);
  const request = { what: "replace the cluster's key", operation, codec: clusterKeyCodec, options };
  const { keyId } = (await settleOnce(store, request, attempt)).answer;
  for await (const entry of recordsWithSecrets(raw, options)) {
    const sealed = parseSealed(entry);
    const isDue = sealed ? sealed.seal.keyId !== keyId : unlessThrown(() => publicPartOf(entry)) !== undefined;
    if (!isDue) continue;
    const { key } = entry;
    const value = sealed ? openRecord(sealed, await keyring.find(sealed.seal.keyId)) : entry.value;
    // If the record has changed meanwhile, its writer has used the new key.
    if (value)
      await store.transact({ compare: [unchanged(key, entry)], success: [{ kind: "put", key, value }] }, options);
  }
  return keyId;
}

/** Yields the records that can be sealed, and the one that names the present key. */
export async function* recordsWithSecrets(raw: KeyValueStore, options?: CallOptions): AsyncGenerator<KeyValue> {
  for await (const { entries } of raw.pages([clusterKeyIdKey, ...prefixesWithSecrets], options)) yield* entries;
}

export interface Loss {
  /** Empty: nothing is lost. */
  readonly missingKeyIds: readonly string[];
  readonly hasAuthorities: boolean;
  /** These objects lose their secret fields: `secret db-password`. */
  readonly objects: readonly string[];
}

export const noLoss: Loss = { missingKeyIds: [], hasAuthorities: false, objects: [] };

/** Finds what these keys cannot open. */
export async function findLoss(records: AsyncIterable<StoredRecord>, keys: ClusterKeys): Promise<Loss> {
  const missing = new Set<string>();
  const objects: string[] = [];
  let hasAuthorities = false;
  for await (const record of records) {
    const keyId = keyIdOf(record);
    if (keyId === undefined || keys.has(keyId)) continue;
    missing.add(keyId);
    hasAuthorities ||= record.key === authoritiesKey;
    const [kind = "", project = "", name] = parseKey(record.key)?.parts ?? [];
    if (name !== undefined && project !== TRASH) objects.push(describeObject({ kind, project, name }));
  }
  return { missingKeyIds: [...missing], hasAuthorities, objects };
}

/** Removes what these keys cannot open, so that servers can read every record. No server may run. */
export async function acceptLoss(raw: KeyValueStore, keys: ClusterKeys): Promise<void> {
  for await (const entry of recordsWithSecrets(raw)) {
    const keyId = keyIdOf(entry);
    if (keyId === undefined || keys.has(keyId)) continue;
    const value = parseSealed(entry)?.publicPart ?? entry.value;
    await raw.transact({ compare: [], success: planRemains({ ...entry, value }) });
  }
}

function keyIdOf(record: StoredRecord): string | undefined {
  if (record.key !== clusterKeyIdKey) return parseSealed(record)?.seal.keyId;
  return clusterKeyCodec.decode({ ...record, createRevision: 0n, modRevision: 0n, leaseId: undefined }).value.keyId;
}

/** The first server creates new authorities and the other records when it needs them. */
function planRemains(entry: KeyValue): readonly StoreOperation[] {
  const { key } = entry;
  if (key === authoritiesKey) {
    const { value } = authoritiesCodec.decode(entry);
    const emptied = { ...value, nodes: [], peers: [], successions: [], removedServers: [], replacement: undefined };
    const next = { ...emptied, generation: value.generation + 1 };
    return [putRecord(key, authoritiesCodec, next), { kind: "deletePrefix", prefix: kindPrefix("tokens") }];
  }
  if (parseKey(key)?.kind !== "objects") return [deleteKey(key)];
  const kind = kindNamed(parseKey(key)?.parts[0] ?? "");
  if (kind?.afterKeyLoss === undefined) return [{ kind: "put", key, value: entry.value }];
  const codec = objectCodec(kind);
  return [putRecord(key, codec, kind.afterKeyLoss(codec.decode(entry).value))];
}
