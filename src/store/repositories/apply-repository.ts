/**
 * An apply can be larger than a value of the store, and its progress changes often. So it has one small record, and three
 * lists that grow while it runs, in parts of limited size:
 *
 *   declared   what it should lead to
 *   earlier    what each object was, stored before its first change
 *   changes    what it has done
 */
import { create, toBinary } from "@bufbuild/protobuf";
import {
  type Apply,
  ApplyFailureSchema,
  ApplyState,
  type PlannedChange,
  PlannedChangeSchema,
} from "#gen/api/blixard/v1/apply_pb.ts";
import {
  type ApplyItemRecord,
  ApplyItemRecordSchema,
  ApplyPartRecordSchema,
} from "#gen/store/blixard/store/v1/apply_pb.ts";
import { isRunning, needsLeader } from "#kinds/apply-state.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import type { CallOptions, KeyValueStore, StoreOperation } from "../kv/key-value-store.ts";
import { applyKey, applyPartPrefix, kindPrefix } from "../kv/keys.ts";
import { decodeApply, type StoredApply } from "../records/apply-record.ts";
import { applyCodec, applyPartCodec } from "../records/codecs.ts";
import { putRecord } from "../writes/transaction-parts.ts";

type List = "declared" | "earlier" | "changes";

/** Each part is written in a transaction of its own, together with the record of its apply. */
export interface Part<T> {
  readonly entries: readonly T[];
  readonly bytes: number;
  readonly put: StoreOperation;
}

const PART_BYTES = 256 * 1024;
const PARTS_PER_PAGE = 8;

export function putApply(record: StoredApply): StoreOperation {
  return putRecord(applyKey(record.apply.id), applyCodec, record);
}

export function withApply(record: StoredApply, changes: Partial<Apply>): StoredApply {
  return { ...record, apply: { ...record.apply, ...changes } };
}

export function deleteList(applyId: string, list: List): StoreOperation {
  return { kind: "deletePrefix", prefix: applyPartPrefix(applyId, list) };
}

function partKey(applyId: string, list: List, position: number): string {
  return `${applyPartPrefix(applyId, list)}${String(position).padStart(8, "0")}`;
}

function inParts<T>(
  entries: readonly T[],
  bytesOf: (entry: T) => number,
  putOf: (some: T[], offset: number) => StoreOperation,
): readonly Part<T>[] {
  const groups: { entries: T[]; bytes: number; offset: number }[] = [];
  for (const [offset, entry] of entries.entries()) {
    const [last, bytes] = [groups.at(-1), bytesOf(entry)];
    if (last === undefined || last.bytes + bytes > PART_BYTES) groups.push({ entries: [entry], bytes, offset });
    else {
      last.entries.push(entry);
      last.bytes += bytes;
    }
  }
  return groups.map((group) => ({ ...group, put: putOf(group.entries, group.offset) }));
}

/** @param position the list has this many entries already */
export function partsOfItems(applyId: string, list: List, position: number, all: readonly ApplyItemRecord[]) {
  return inParts(
    all,
    (item) => toBinary(ApplyItemRecordSchema, item).length,
    (items, offset) =>
      putRecord(partKey(applyId, list, position + offset), applyPartCodec, create(ApplyPartRecordSchema, { items })),
  );
}

/** The other parts keep their keys, so positions can have gaps afterwards. */
export function replacePart(key: string, items: readonly ApplyItemRecord[]): StoreOperation {
  return putRecord(key, applyPartCodec, create(ApplyPartRecordSchema, { items: [...items] }));
}

export function partsOfChanges(applyId: string, position: number, all: readonly PlannedChange[]) {
  return inParts(
    all,
    (change) => toBinary(PlannedChangeSchema, change).length,
    (changes, offset) =>
      putRecord(
        partKey(applyId, "changes", position + offset),
        applyPartCodec,
        create(ApplyPartRecordSchema, { changes }),
      ),
  );
}

export function createApplyParts(store: Pick<KeyValueStore, "range">) {
  async function* read(applyId: string, list: List, position: number, options: CallOptions) {
    let startAfter = position === 0 ? "" : partKey(applyId, list, position - 1);
    for (;;) {
      const page = { ...options, limit: PARTS_PER_PAGE, startAfter };
      const { entries } = await store.range(applyPartPrefix(applyId, list), page);
      for (const entry of entries) yield { ...applyPartCodec.decode(entry).value, key: entry.key };
      if (entries.length < PARTS_PER_PAGE) return;
      startAfter = entries.at(-1)?.key ?? "";
    }
  }

  const readParts = (applyId: string, list: List, options: CallOptions) =>
    Array.fromAsync(read(applyId, list, 0, options));

  return {
    readParts,
    async readItems(applyId: string, list: "declared" | "earlier", options: CallOptions) {
      return (await readParts(applyId, list, options)).flatMap(({ items }) => items);
    },
    /** Yields the changes part by part. @param position of the first change of a part */
    async *readChanges(applyId: string, position: number, options: CallOptions) {
      for await (const { changes } of read(applyId, "changes", position, options)) yield changes;
    },
  };
}

/** Ends the apply as it is, without a way back. One that has succeeded only ends its probation. */
export function abandonApply(record: StoredApply, message: string, timeMs: number): readonly StoreOperation[] {
  const time = timeToMessage(timeMs);
  const failure = create(ApplyFailureSchema, { message, code: "APPLY_FAILED", hint: "Apply the file again.", time });
  const end = isRunning(record.apply) && { state: ApplyState.FAILED, failure, endTime: time, progress: "" };
  return [putApply(withApply(record, { ...end, isOnProbation: false })), deleteList(record.apply.id, "declared")];
}

/** The store has gone back to a snapshot. An apply may have got further since, and must not run its jobs again. */
export async function distrustApplies(store: KeyValueStore, timeMs: number): Promise<void> {
  for (const entry of (await store.range(kindPrefix("applies"))).entries) {
    const { value: record } = decodeApply(entry);
    if (!needsLeader(record.apply)) continue;
    const success = abandonApply(record, "the store was recovered from a snapshot", timeMs);
    await store.transact({ compare: [], success });
  }
}
