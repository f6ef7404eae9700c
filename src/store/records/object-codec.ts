/** Objects are stored as the API's messages, so fields of newer versions survive by themselves. */
import { ObjectReferenceSchema } from "#gen/api/blixard/v1/object_pb.ts";
import type { Kind, KindMessage, ObjectOf } from "#kinds/kind.ts";
import { createMessageCodec, createRecordCodec, type RecordCodec } from "./record-codec.ts";

export function objectCodec<T extends KindMessage>(kind: Kind<T>): RecordCodec<ObjectOf<T>> {
  return createRecordCodec<ObjectOf<T>, T>({
    schema: kind.schema,
    toWire: (object) => object,
    fromWire(message) {
      if (message.metadata === undefined || message.spec === undefined)
        throw new Error("it has no metadata or no spec");
      return message as ObjectOf<T>;
    },
  });
}

/** The holder of a use or a claim. */
export const holderCodec = createMessageCodec(ObjectReferenceSchema);
