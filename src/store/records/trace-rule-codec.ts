/** Encodes trace-rules/<id>. */
import { TraceRuleRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import type { TraceRule } from "#model/telemetry/trace-rule.ts";
import { orUndefined } from "#wire/field-rules.ts";
import { mapModel } from "#wire/mapping.ts";
import { createRecordCodec } from "./record-codec.ts";

export const traceRuleCodec = createRecordCodec(
  mapModel<TraceRule>().to(TraceRuleRecordSchema, { traceId: orUndefined() }),
);
