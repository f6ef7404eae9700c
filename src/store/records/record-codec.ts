/** Encodes and decodes stored values. A mapping of `#wire/` converts between their messages and the model. */
import { type DescMessage, fromBinary, type Message, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { BlixardError } from "#base/errors.ts";
import type { Mapping } from "#wire/mapping.ts";
import { unchanged } from "#wire/field-rules.ts";
import type { KeyValue } from "../kv/key-value-store.ts";

/** A value, and the revision of its last change for the next compare-and-swap. */
export interface Versioned<T> {
  readonly value: T;
  readonly modRevision: bigint;
}

export interface RecordCodec<T extends object> {
  encode(value: T): Uint8Array;
  /** @throws BlixardError STORE_CORRUPT */
  decode(entry: KeyValue): Versioned<T>;
}

/** Stores a message that has no type in the model. */
export function createMessageCodec<D extends DescMessage>(schema: D): RecordCodec<MessageShape<D>> {
  return createRecordCodec({ schema, ...unchanged<MessageShape<D>>() });
}

export function createRecordCodec<T extends object, M extends Message>(mapping: Mapping<T, M>): RecordCodec<T> {
  const { schema, toWire, fromWire } = mapping;
  return {
    encode: (value) => toBinary(schema, toWire(value)),
    decode(entry) {
      try {
        return { value: fromWire(fromBinary(schema, entry.value) as M), modRevision: entry.modRevision };
      } catch (error) {
        throw new BlixardError(
          "STORE_CORRUPT",
          `the record ${JSON.stringify(entry.key)} cannot be read as ${schema.typeName}`,
          { cause: error },
        );
      }
    },
  };
}
