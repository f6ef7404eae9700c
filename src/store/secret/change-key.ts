/** Moves the store to a new key: with its secrets, or without those whose key is lost. All functions take the raw store. */
import { create } from "@bufbuild/protobuf";
import { type ClusterKeyRecord, ClusterKeyRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { unlessThrown } from "#base/errors.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { type ObjectName, TRASH } from "#kinds/kind.ts";
import { describeObject } from "#kinds/object-errors.ts";
import { splitQualifiedName } from "#model/project.ts";
import { inBatches, SEALED_GROWTH, transactionBytes } from "../kv/key-value-limits.ts";
import type { CallOptions, KeyValue, KeyValueStore, RangeResult, StoreOperation } from "../kv/key-value-store.ts";
import { authoritiesKey, clusterKeyIdKey, kindPrefix, parseKey, plainRecordsKey, type RecordKind } from "../kv/keys.ts";
import { authoritiesCodec, clusterKeyCodec, objectCodec, vmIntentCodec } from "../records/codecs.ts";
import { findAnswer, type Once, type Operation, settleOnce } from "../writes/operations.ts";
import { deleteKey, putRecord, unchanged } from "../writes/transaction-parts.ts";
import type { ClusterKeys, Keyring } from "./keyring.ts";
import { prefixesWithSecrets, publicPartOf } from "./public-part.ts";
import { isSealed, openRecord, parseSealed, type StoredRecord } from "./sealed-record.ts";
import { createSealingStore, ensureClusterKey } from "./sealing-store.ts";

export interface KeyedStore {
  readonly raw: KeyValueStore;
  readonly keyring: Keyring;
}

interface DueRecord extends KeyValue {
  readonly isPlain: boolean;
}

const PAGE_SIZE = 500;
const encryptedPrefixes = [clusterKeyIdKey, ...prefixesWithSecrets];
/** The public parts of these records outlast the key. */
const keptKinds: ReadonlySet<RecordKind> = new Set(["objects", "vms", "assign", "images"]);

/**
 * Makes a key the present one, once for each operation ID, and encrypts all secrets with it. Returns its ID.
 * @param prepare returns the ID of a new key, which the servers have saved
 * @throws BlixardError OPERATION_ID_REUSED, STORE_*; errors of `prepare`
 */
export async function replaceKey(
  { raw, keyring }: KeyedStore,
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
  await sealWithPresentKey({ raw, keyring }, options);
  return keyId;
}

/**
 * Encrypts every record whose secrets have another key than the present one, or none, as release 0.1.0 stores the
 * settings of VMs. The content stays, so servers may work meanwhile. @throws BlixardError STORE_*, CLUSTER_KEY_MISSING
 */
export async function sealWithPresentKey({ raw, keyring }: KeyedStore, options: CallOptions): Promise<void> {
  const store = createSealingStore(raw, keyring);
  const { keyId } = (await ensureClusterKey(raw, keyring, options)).value;

  /** Returns the record's content if it has to be written again. */
  async function contentIfDue(entry: KeyValue): Promise<Uint8Array | undefined> {
    if (!isSealed(entry)) return unlessThrown(() => publicPartOf(entry)) && entry.value;
    const sealed = parseSealed(entry);
    if (sealed === undefined || sealed.seal.keyId === keyId) return undefined;
    return openRecord(sealed, await keyring.find(sealed.seal.keyId));
  }

  async function write(entries: readonly DueRecord[]): Promise<void> {
    const compare = entries.map((entry) => unchanged(entry.key, entry));
    const success: StoreOperation[] = entries.map(
      ({ key, value, leaseId }) => ({ kind: "put", key, value, ...(leaseId && { leaseId }) }) as const,
    );
    if (entries.some(({ isPlain }) => isPlain))
      success.push({ kind: "put", key: plainRecordsKey, value: new Uint8Array() });
    // The writer of a record that has changed meanwhile has encrypted it.
    if ((await store.transact({ compare, success }, options)).succeeded || entries.length === 1) return;
    for (const entry of entries) await write([entry]);
  }

  for (const prefix of prefixesWithSecrets) {
    // Each page is read at its own revision, because a large store may be compacted before the last one.
    for (let startAfter: string | undefined = ""; startAfter !== undefined;) {
      const { entries }: RangeResult = await raw.range(prefix, { ...options, limit: PAGE_SIZE, startAfter });
      const due: DueRecord[] = [];
      for (const entry of entries) {
        const value = await contentIfDue(entry);
        if (value !== undefined) due.push({ ...entry, value, isPlain: !isSealed(entry) });
      }
      for (const batch of inBatches(due, ({ value }) => ({ operations: 1, bytes: SEALED_GROWTH * value.length })))
        await write(batch);
      startAfter = entries.length < PAGE_SIZE ? undefined : entries.at(-1)?.key;
    }
  }
}

/** Yields the records that can be sealed, and the one that names the present key. */
export async function* recordsWithSecrets(raw: KeyValueStore, options?: CallOptions): AsyncGenerator<KeyValue> {
  for await (const { entries } of raw.pages(encryptedPrefixes, options)) yield* entries;
}

export interface Loss {
  /** Empty: nothing is lost. */
  readonly missingKeyIds: readonly string[];
  readonly hasAuthorities: boolean;
  /** These objects and VMs lose their secrets: `secret db-password`. */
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
    const loser = loserOf(record);
    if (loser !== undefined && loser.project !== TRASH) objects.push(describeObject(loser));
  }
  return { missingKeyIds: [...missing], hasAuthorities, objects };
}

/** A group or a job stands for its VMs. */
function loserOf(record: StoredRecord): ObjectName | undefined {
  const { kind, parts: [first = "", project = "", name = ""] = [] } = parseKey(record.key) ?? {};
  if (kind === "objects") return { kind: first, project, name };
  if (kind === "images") return { kind: "template", ...splitQualifiedName(first) };
  const value = kind === "vms" ? parseSealed(record)?.publicPart : undefined;
  const intent = value && vmIntentCodec.decode({ ...withoutRevisions(record), value }).value;
  return intent === undefined || intent.owner !== undefined ? undefined : { ...intent, kind: "VM" };
}

function withoutRevisions(record: StoredRecord): KeyValue {
  return { ...record, createRevision: 0n, modRevision: 0n, leaseId: undefined };
}

/** Removes what these keys cannot open, so that servers can read every record. No server may run. */
export async function acceptLoss(raw: KeyValueStore, keys: ClusterKeys): Promise<void> {
  for await (const { entries } of raw.pages(encryptedPrefixes)) {
    const remains = entries.flatMap((entry) => {
      const keyId = keyIdOf(entry);
      if (keyId === undefined || keys.has(keyId)) return [];
      return [planRemains({ ...entry, value: parseSealed(entry)?.publicPart ?? entry.value })];
    });
    const sizeOf = (success: readonly StoreOperation[]) => ({
      operations: success.length,
      bytes: transactionBytes({ compare: [], success }),
    });
    for (const batch of inBatches(remains, sizeOf)) await raw.transact({ compare: [], success: batch.flat() });
  }
}

function keyIdOf(record: StoredRecord): string | undefined {
  if (record.key !== clusterKeyIdKey) return parseSealed(record)?.seal.keyId;
  return clusterKeyCodec.decode(withoutRevisions(record)).value.keyId;
}

/** The first server creates new authorities when it needs them, and nodes report their statuses again. */
function planRemains(entry: KeyValue): readonly StoreOperation[] {
  const { key } = entry;
  if (key === authoritiesKey) {
    const { value } = authoritiesCodec.decode(entry);
    const emptied = { ...value, nodes: [], peers: [], successions: [], removedServers: [], replacement: undefined };
    const next = { ...emptied, generation: value.generation + 1 };
    return [putRecord(key, authoritiesCodec, next), { kind: "deletePrefix", prefix: kindPrefix("tokens") }];
  }
  const { kind: recordKind, parts = [] } = parseKey(key) ?? {};
  if (recordKind === undefined || !keptKinds.has(recordKind)) return [deleteKey(key)];
  const kind = recordKind === "objects" ? kindNamed(parts[0] ?? "") : undefined;
  if (kind?.afterKeyLoss === undefined) return [{ kind: "put", key, value: entry.value }];
  const codec = objectCodec(kind);
  return [putRecord(key, codec, kind.afterKeyLoss(codec.decode(entry).value))];
}
