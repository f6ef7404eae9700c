/**
 * Records of VMs are much alike, so the cache keeps equal texts and empty lists only once. A full garbage
 * collection visits every object, and in a large cluster, it is what blocks a server for longest.
 */
import type { KeyValue } from "../kv/key-value-store.ts";
import type { RecordCodec, Versioned } from "../records/record-codec.ts";

/** @throws BlixardError STORE_CORRUPT */
export type DecodeRecord = <T extends object>(codec: RecordCodec<T>, entry: KeyValue) => Versioned<T>;

const MAXIMUM_TEXTS = 50_000;
/** Longer ones contain data of a single VM. */
const MAXIMUM_TEXT_LENGTH = 128;
const NO_ITEMS: readonly never[] = [];

export function createSharingDecoder(): DecodeRecord {
  const texts = new Map<string, string>();

  /** Changes a value that was just decoded, and that nobody else has yet. */
  function share(value: unknown): unknown {
    if (typeof value === "string") return value.length > MAXIMUM_TEXT_LENGTH ? value : texts.getOrInsert(value, value);
    if (Array.isArray(value)) return value.length === 0 ? NO_ITEMS : value.map(share);
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return value;
    const fields = value as Record<string, unknown>;
    for (const name in fields) {
      const field = fields[name];
      // The codec already shares specs.
      const mayRepeat = typeof field === "string" || (typeof field === "object" && name !== "spec");
      if (mayRepeat) fields[name] = share(field);
    }
    return value;
  }

  return (codec, entry) => {
    if (texts.size >= MAXIMUM_TEXTS) texts.clear();
    const record = codec.decode(entry);
    share(record.value);
    return record;
  };
}
