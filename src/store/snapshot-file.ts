/**
 * A snapshot of all records in one file, independent of etcd and its version:
 *
 *   "BLXSNAP1" ─ header ─ entries ─ entries … ─ end (how many, and the sha256 of all before)
 *
 * Each part is a protobuf message with its length in front (4 bytes, big-endian). All entries are from one revision.
 * Leases and members of the consensus are excluded, because a restored cluster starts with one member and without a
 * leader.
 */
import { createHash, type Hash } from "node:crypto";
import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { type SnapshotHeader, type SnapshotPart, SnapshotPartSchema } from "#gen/store/blixard/store/v1/snapshot_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { inBatches } from "./kv/key-value-limits.ts";
import { collectionOf, kindPrefix, type RecordKind, recordKinds } from "./kv/keys.ts";
import type { KeyValue, KeyValueStore, StoreOperation } from "./kv/key-value-store.ts";
import { checkStoreFormat, STORE_FORMAT } from "./kv/store-format.ts";
import type { Cluster } from "./records/codecs.ts";

export interface SnapshotInfo {
  readonly clusterId: string;
  readonly clusterName: string;
  /** Version of Blixard. */
  readonly version: string;
  readonly createTimeMs: number;
}

export interface SnapshotSummary extends SnapshotInfo {
  readonly entryCount: number;
}

const MAGIC = Buffer.from("BLXSNAP1");
/** A single record may exceed the size of a part. */
const MAXIMUM_ENCODED_PART_BYTES = 4 * 1024 * 1024;
const LIST_TIMEOUT_MS = 5 * 60_000;

/** Kinds that describe current members and leaders. */
const transientKinds: ReadonlySet<RecordKind> = new Set(["live", "verdicts", "leadership", "servers", "members"]);
const savedPrefixes = recordKinds.filter((kind) => !transientKinds.has(kind)).map(kindPrefix);

/** Yields the file in chunks. @throws BlixardError STORE_COMPACTED if it took too long; start again */
export async function* writeSnapshot(
  store: Pick<KeyValueStore, "pages">,
  { id, name }: Pick<Cluster, "id" | "name">,
  { version, createTimeMs }: Pick<SnapshotInfo, "version" | "createTimeMs">,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array<ArrayBuffer>, void, void> {
  const hash = createHash("sha256");
  const encode = (part: NonNullable<MessageInitShape<typeof SnapshotPartSchema>["part"]>): Uint8Array<ArrayBuffer> => {
    const message = toBinary(SnapshotPartSchema, create(SnapshotPartSchema, { part }));
    const piece = Buffer.alloc(4 + message.length);
    piece.writeUInt32BE(message.length);
    piece.set(message, 4);
    hash.update(piece);
    return piece;
  };
  hash.update(MAGIC);
  yield MAGIC;
  const header = { clusterId: id, clusterName: name, version, createTime: timeToMessage(createTimeMs) };
  yield encode({ case: "header", value: { ...header, storeFormat: STORE_FORMAT } });
  let entryCount = 0;
  for await (const page of store.pages(savedPrefixes, { signal, timeoutMs: LIST_TIMEOUT_MS, collection: "all" })) {
    const lasting = page.entries.filter(({ leaseId }) => leaseId === undefined);
    entryCount += lasting.length;
    for (const entries of inBatches(lasting, sizeOf)) yield encode({ case: "entries", value: { entries } });
  }
  yield encode({ case: "end", value: { entryCount: BigInt(entryCount), sha256: hash.copy().digest() } });
}

/** Each part is restored in one transaction. */
function sizeOf({ key, value }: KeyValue) {
  return { operations: 1, bytes: key.length + value.length };
}

/** Validates the whole file without changing anything. @throws BlixardError SNAPSHOT_INVALID, VERSION_UNSUPPORTED */
export async function checkSnapshot(file: AsyncIterable<Uint8Array>): Promise<SnapshotSummary> {
  const hash = createHash("sha256");
  let header: SnapshotHeader | undefined;
  let count = 0;
  for await (const { part } of readParts(file, hash)) {
    if (part.case === "header") header = part.value;
    if (part.case === "entries") count += part.value.entries.length;
    if (part.case !== "end") continue;
    if (header === undefined || BigInt(count) !== part.value.entryCount) break;
    checkStoreFormat(header.storeFormat, "the snapshot");
    const { clusterId, clusterName, version, createTime } = header;
    return { clusterId, clusterName, version, createTimeMs: timeFromMessage(createTime), entryCount: count };
  }
  throw invalid("it is truncated");
}

/** Yields the records of a validated snapshot as they were stored. */
export async function* readSnapshot(file: AsyncIterable<Uint8Array>): AsyncGenerator<Pick<KeyValue, "key" | "value">> {
  for await (const { part } of readParts(file, createHash("sha256")))
    if (part.case === "entries") yield* part.value.entries;
}

/** Writes a validated snapshot into an empty store. @throws BlixardError SNAPSHOT_INVALID, STORE_* */
export async function restoreSnapshot(
  store: Pick<KeyValueStore, "transact">,
  file: AsyncIterable<Uint8Array>,
): Promise<void> {
  for await (const { part } of readParts(file, createHash("sha256"))) {
    if (part.case !== "entries") continue;
    const success = part.value.entries
      .filter(({ key }) => collectionOf(key) !== "other")
      .map(({ key, value }): StoreOperation => ({ kind: "put", key, value }));
    if (success.length > 0) await store.transact({ compare: [], success });
  }
}

/** Yields the parts up to and including the end, which contains the verified checksum. */
async function* readParts(file: AsyncIterable<Uint8Array>, hash: Hash): AsyncGenerator<SnapshotPart, void, void> {
  let rest = Buffer.alloc(0);
  let begun = false;
  for await (const piece of file) {
    rest = Buffer.concat([rest, piece]);
    if (!begun) {
      if (rest.length < MAGIC.length) continue;
      if (!rest.subarray(0, MAGIC.length).equals(MAGIC)) throw invalid("it has no snapshot header");
      hash.update(MAGIC);
      rest = rest.subarray(MAGIC.length);
      begun = true;
    }
    while (rest.length >= 4) {
      const end = 4 + rest.readUInt32BE();
      if (end > MAXIMUM_ENCODED_PART_BYTES) throw invalid("a part of it is damaged");
      if (rest.length < end) break;
      const part = decodePart(rest.subarray(4, end));
      if (part.part.case === "end" && !hash.digest().equals(part.part.value.sha256)) {
        throw invalid("its checksum does not match");
      }
      yield part;
      if (part.part.case === "end") return;
      hash.update(rest.subarray(0, end));
      rest = rest.subarray(end);
    }
  }
}

function decodePart(bytes: Uint8Array): SnapshotPart {
  try {
    return fromBinary(SnapshotPartSchema, bytes);
  } catch (cause) {
    throw invalid("a part of it is damaged", cause);
  }
}

function invalid(why: string, cause?: unknown): BlixardError {
  return new BlixardError("SNAPSHOT_INVALID", `the snapshot file is incomplete: ${why}`, {
    cause,
    hint: "Use another snapshot, made by `blixard cluster snapshot`.",
  });
}
