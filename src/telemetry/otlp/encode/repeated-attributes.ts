/**
 * Encodes attributes, and copies the bytes of those that have the same value as before. Most attributes of a call's span
 * do. `bench/api-throughput.ts` measures it.
 */
import type { SpanAttributes, SpanAttributeValue } from "#model/telemetry/recorded-span.ts";
import { writeAttribute } from "./encode-common.ts";
import type { ProtobufWriter } from "./protobuf-writer.ts";

/** Keys of baggage and of clients' spans are not limited by the registry. */
const MAXIMUM_KEYS = 512;

interface LastValue {
  readonly value: SpanAttributeValue;
  /** Undefined until the value repeats, because IDs never do. */
  bytes: Uint8Array | undefined;
}

export class RepeatedAttributes {
  readonly #field: number;
  readonly #lastByKey = new Map<string, LastValue>();

  /** @param field number of the repeated `KeyValue` */
  constructor(field: number) {
    this.#field = field;
  }

  write(writer: ProtobufWriter, attributes: SpanAttributes): void {
    for (const key in attributes) {
      const value = attributes[key];
      if (value === undefined) continue;
      const last = this.#lastByKey.get(key);
      if (last === undefined || !Object.is(last.value, value)) {
        writeAttribute(writer, this.#field, key, value);
        if (last === undefined && this.#lastByKey.size >= MAXIMUM_KEYS) this.#lastByKey.clear();
        this.#lastByKey.set(key, { value, bytes: undefined });
      } else if (last.bytes === undefined) {
        const start = writer.length;
        writeAttribute(writer, this.#field, key, value);
        last.bytes = writer.toBytes(start);
      } else {
        writer.rawBytes(last.bytes);
      }
    }
  }
}
