/**
 * Every server and the checkers decode each record that is written. All of them get the same entry from the simulated
 * store, and nobody may change a decoded record, so they share the first result.
 */
import { allKinds } from "#kinds/all-kinds.ts";
import type { KeyValue } from "#store/kv/key-value-store.ts";
import * as codecs from "#store/records/codecs.ts";
import type { RecordCodec, Versioned } from "#store/records/record-codec.ts";

let isShared = false;

/** It changes this whole thread. */
export function shareDecodedRecords(): void {
  if (isShared) return;
  isShared = true;
  const all: readonly unknown[] = [...Object.values(codecs), ...allKinds.map((kind) => codecs.objectCodec(kind))];
  for (const codec of all.filter(isCodec)) {
    const { decode } = codec;
    const decoded = new WeakMap<KeyValue, Versioned<object>>();
    codec.decode = (entry) => decoded.getOrInsertComputed(entry, decode);
  }
}

function isCodec(value: unknown): value is RecordCodec<object> {
  return value instanceof Object && "decode" in value;
}
