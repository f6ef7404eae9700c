/** TelemetryService: forwards the results of the node's doctor. */
import { create } from "@bufbuild/protobuf";
import { durationMs } from "@bufbuild/protobuf/wkt";
import type { ServiceImpl } from "@connectrpc/connect";
import {
  CheckOutcome,
  type DiagnoseTelemetryResponse,
  DiagnoseTelemetryResponseSchema,
  TelemetryCheckSchema,
  type TelemetryService,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { invalid } from "#model/names.ts";
import { createEnumCodec } from "#wire/enum-codec.ts";
import { mapModel } from "#wire/mapping.ts";
import type { TelemetryCheck, TelemetryDoctor, TelemetryDoctorEvent } from "../ports.ts";

export interface DiagnoseTelemetryOptions {
  readonly doctor: TelemetryDoctor;
}

const DEFAULT_TIMEOUT_MS = 30_000;
const MINIMUM_TIMEOUT_MS = 1_000;
const MAXIMUM_TIMEOUT_MS = 5 * 60_000;

const outcomeCodec = createEnumCodec(CheckOutcome);
const checkToMessage = mapModel<TelemetryCheck>().oneWayTo(TelemetryCheckSchema, { outcome: outcomeCodec });

export function createDiagnoseTelemetry({
  doctor,
}: DiagnoseTelemetryOptions): Pick<ServiceImpl<typeof TelemetryService>, "diagnoseTelemetry"> {
  return {
    async *diagnoseTelemetry({ timeout }, context) {
      const timeoutMs = timeout === undefined ? DEFAULT_TIMEOUT_MS : durationMs(timeout);
      if (!(timeoutMs >= MINIMUM_TIMEOUT_MS && timeoutMs <= MAXIMUM_TIMEOUT_MS)) {
        throw invalid("timeout", "the timeout is out of range", "Use 1 s to 5 minutes.");
      }
      for await (const event of doctor.diagnose({ timeoutMs, signal: context.signal })) {
        yield diagnosisToMessage(event);
      }
    },
  };
}

export function diagnosisToMessage(event: TelemetryDoctorEvent): DiagnoseTelemetryResponse {
  return create(
    DiagnoseTelemetryResponseSchema,
    event.kind === "check"
      ? { event: { case: "check", value: checkToMessage(event.check) } }
      : {
          event: {
            case: "diagnosis",
            value: { ...event.summary, outcome: outcomeCodec.toWire(event.summary.outcome) },
          },
        },
  );
}
