/** The record of a stack, as the cache has it. */
import { hash } from "node:crypto";
import type { Stack } from "#gen/api/blixard/v1/stack_pb.ts";
import type { StackRecord } from "#gen/store/blixard/store/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import { stackCodec } from "./codecs.ts";
import type { Versioned } from "./record-codec.ts";

export type StoredStack = StackRecord & { readonly stack: Stack };

const HASH_LENGTH = 24;

/** An ID can contain the name of a file, which no key can. */
export function hashOfStackId(id: string): string {
  return hash("sha256", id).slice(0, HASH_LENGTH);
}

/** @throws BlixardError STORE_CORRUPT */
export function decodeStack(entry: KeyValue): Versioned<StoredStack> {
  const decoded = stackCodec.decode(entry);
  if (decoded.value.stack !== undefined) return decoded as Versioned<StoredStack>;
  throw new BlixardError("STORE_CORRUPT", `the record ${JSON.stringify(entry.key)} has no stack`);
}
