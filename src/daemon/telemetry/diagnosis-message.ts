/** Converts the results of both doctors to the API's messages. */
import { create } from "@bufbuild/protobuf";
import {
  CheckOutcome,
  type DiagnoseTelemetryResponse,
  DiagnoseTelemetryResponseSchema,
  TelemetryCheckSchema,
  TelemetryDiagnosisSchema,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import type { Check, DoctorEvent, DoctorSummary } from "#telemetry/doctor/check.ts";
import { createEnumCodec } from "#wire/enum-codec.ts";
import { mapModel } from "#wire/mapping.ts";

const rules = { outcome: createEnumCodec(CheckOutcome) };
const checkToMessage = mapModel<Check & { readonly signal?: string }>().oneWayTo(TelemetryCheckSchema, rules);
const summaryToMessage = mapModel<DoctorSummary>().oneWayTo(TelemetryDiagnosisSchema, rules);

export function diagnosisToMessage(result: DoctorEvent | { kind: "check"; check: Check }): DiagnoseTelemetryResponse {
  const event: DiagnoseTelemetryResponse["event"] =
    result.kind === "check"
      ? { case: "check", value: checkToMessage(result.check) }
      : { case: "diagnosis", value: summaryToMessage(result.summary) };
  return create(DiagnoseTelemetryResponseSchema, { event });
}
