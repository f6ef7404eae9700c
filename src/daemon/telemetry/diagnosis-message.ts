/** Converts the results of both doctors to the API's messages. */
import { create } from "@bufbuild/protobuf";
import {
  CheckOutcome,
  type DiagnoseTelemetryResponse,
  DiagnoseTelemetryResponseSchema,
  type TelemetryCheck,
  TelemetryCheckSchema,
  TelemetryDiagnosisSchema,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { type Check, type DoctorEvent, type DoctorSummary, summarize } from "#telemetry/doctor/check.ts";
import { createEnumCodec } from "#wire/enum-codec.ts";
import { mapModel } from "#wire/mapping.ts";

const outcomeCodec = createEnumCodec(CheckOutcome);
const rules = { outcome: outcomeCodec };
const checkToMessage = mapModel<Check & { readonly signal?: string }>().oneWayTo(TelemetryCheckSchema, rules);
const summaryToMessage = mapModel<DoctorSummary>().oneWayTo(TelemetryDiagnosisSchema, rules);

export function diagnosisToMessage(result: DoctorEvent | { kind: "check"; check: Check }): DiagnoseTelemetryResponse {
  const event: DiagnoseTelemetryResponse["event"] =
    result.kind === "check"
      ? { case: "check", value: checkToMessage(result.check) }
      : { case: "diagnosis", value: summaryToMessage(result.summary) };
  return create(DiagnoseTelemetryResponseSchema, { event });
}

/** Adds the summary to checks that a node has made. */
export function checksToMessages(checks: readonly TelemetryCheck[]): readonly DiagnoseTelemetryResponse[] {
  const outcomes = checks.map(({ outcome }) => ({ outcome: outcomeCodec.fromWire(outcome) ?? "skipped" }));
  return [
    ...checks.map((value) => create(DiagnoseTelemetryResponseSchema, { event: { case: "check", value } })),
    diagnosisToMessage({ kind: "summary", summary: summarize(outcomes, "") }),
  ];
}
