/** Encodes images/<name> and image-deletions/<name>/<digest>. */
import { ImageDeletionRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { imageMapping } from "#wire/image-codec.ts";
import { mapModel } from "#wire/mapping.ts";
import { createRecordCodec } from "./record-codec.ts";

export const imageCodec = createRecordCodec(imageMapping);

export const imageDeletionCodec = createRecordCodec(
  mapModel<{ readonly timeMs: number }>().to(ImageDeletionRecordSchema),
);
