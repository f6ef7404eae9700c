/**
 * Every server and the checkers decode each record that is written, one just after the other. Nobody may change a decoded
 * record, so they share the first result.
 */
import { allKinds } from "#kinds/all-kinds.ts";
import type { KeyValue } from "#store/kv/key-value-store.ts";
import * as codecs from "#store/records/codecs.ts";
import type { RecordCodec, Versioned } from "#store/records/record-codec.ts";

interface Decoded {
  readonly codec: RecordCodec<object>;
  readonly entry: KeyValue;
  readonly record: Versioned<object>;
}

/** It has the last result for each key. */
const decoded = new Map<string, Decoded>();
let isShared = false;

/** Call it for each new cluster. It changes the codecs of this whole thread. */
export function shareDecodedRecords(): void {
  decoded.clear();
  if (isShared) return;
  isShared = true;
  const all: readonly unknown[] = [...Object.values(codecs), ...allKinds.map((kind) => codecs.objectCodec(kind))];
  for (const codec of all.filter(isCodec)) {
    const { decode } = codec;
    codec.decode = (entry) => {
      const last = decoded.get(entry.key);
      if (last?.codec === codec && isSame(last.entry, entry)) return last.record;
      const record = decode(entry);
      decoded.set(entry.key, { codec, entry, record });
      return record;
    };
  }
}

/** Each server decrypts a record for itself, and may lack the key. */
function isSame(one: KeyValue, other: KeyValue): boolean {
  return one === other || (one.modRevision === other.modRevision && Buffer.compare(one.value, other.value) === 0);
}

function isCodec(value: unknown): value is RecordCodec<object> {
  return value instanceof Object && "decode" in value;
}
