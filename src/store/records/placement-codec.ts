/** Encodes placements/<id> and assign/<node>/<vm>. */
import { assignmentMapping, placementMapping } from "#wire/vm-codec.ts";
import { createRecordCodec } from "./record-codec.ts";

export const placementCodec = createRecordCodec(placementMapping);
export const assignmentCodec = createRecordCodec(assignmentMapping);
