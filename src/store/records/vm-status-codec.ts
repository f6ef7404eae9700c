/** Encodes status/<node>/<vm>. */
import { vmStatusMapping } from "#wire/vm-status-codec.ts";
import { createRecordCodec } from "./record-codec.ts";

export const vmStatusCodec = createRecordCodec(vmStatusMapping);
