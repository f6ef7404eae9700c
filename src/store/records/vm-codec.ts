/** Encodes vms/<id>, vm-names/<name> and image-users/<image>/<vm>. */
import { ImageUserRecordSchema, VmNameRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { mapModel } from "#wire/mapping.ts";
import { vmIntentMapping } from "#wire/vm-codec.ts";
import { createRecordCodec } from "./record-codec.ts";

export const vmIntentCodec = createRecordCodec(vmIntentMapping);
export const vmNameCodec = createRecordCodec(mapModel<{ readonly vmId: string }>().to(VmNameRecordSchema));
export const imageUserCodec = createRecordCodec(mapModel<{ readonly vmId: string }>().to(ImageUserRecordSchema));
