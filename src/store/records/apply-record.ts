/** The record of an apply, as the cache has it. `apply-repository.ts` has its lists. */
import type { Apply, ApplyHeader } from "#gen/api/blixard/v1/apply_pb.ts";
import type { ApplyRecord } from "#gen/store/blixard/store/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import { applyCodec } from "./codecs.ts";
import type { Versioned } from "./record-codec.ts";

/** Changes of the cache name applies as if they were objects of this kind. */
export const APPLIES = "applies";

export type StoredApply = ApplyRecord & { readonly apply: Apply; readonly header: ApplyHeader };

/** @throws BlixardError STORE_CORRUPT */
export function decodeApply(entry: KeyValue): Versioned<StoredApply> {
  const decoded = applyCodec.decode(entry);
  if (decoded.value.apply !== undefined && decoded.value.header !== undefined) return decoded as Versioned<StoredApply>;
  throw new BlixardError("STORE_CORRUPT", `the record ${JSON.stringify(entry.key)} has no apply`);
}
