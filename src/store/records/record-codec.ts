/** Encodes and decodes records with their schema version. `#wire/` decodes the messages themselves. */
import { type DescMessage, fromBinary, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { BlixardError } from "#base/errors.ts";
import { keepUnknown, restoreUnknown } from "#wire/unknown-fields.ts";
import type { DecodeVmSpec } from "#wire/vm-spec-codec.ts";
import type { KeyValue } from "../kv/key-value-store.ts";

/** A value, and the revision of its last change for the next compare-and-swap. */
export interface Versioned<T> {
  readonly value: T;
  readonly modRevision: bigint;
}

export interface RecordCodec<T extends object> {
  encode(value: T): Uint8Array;
  /** @param decodeSpec for specs of VMs. @throws BlixardError STORE_CORRUPT */
  decode(entry: KeyValue, decodeSpec?: DecodeVmSpec): Versioned<T>;
}

export function createRecordCodec<D extends DescMessage, T extends object>(
  schema: D,
  toModel: (message: MessageShape<D>, decodeSpec?: DecodeVmSpec) => T,
  toMessage: (value: T) => MessageShape<D>,
): RecordCodec<T> {
  return {
    encode: (value) => toBinary(schema, restoreUnknown(value, toMessage(value))),
    decode(entry, decodeSpec) {
      try {
        const message = fromBinary(schema, entry.value);
        return { value: keepUnknown(toModel(message, decodeSpec), message), modRevision: entry.modRevision };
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
