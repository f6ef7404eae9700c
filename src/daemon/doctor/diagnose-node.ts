/** Both doctors of a running node, for callers of the API. */
import type { NodePorts } from "#api/ports.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { Config } from "#config/config.ts";
import type { DiagnoseTelemetryResponse, TelemetryCheck } from "#gen/api/blixard/v1/telemetry_pb.ts";
import type { Doctor } from "#telemetry/doctor/doctor.ts";
import { diagnosisToMessage } from "../telemetry/diagnosis-message.ts";
import { checkHost } from "./check-host.ts";

const TELEMETRY_TIMEOUT_MS = 30_000;
const TIMEOUT_MS = 120_000;

/**
 * One diagnosis runs at a time, because it starts a guest and measures the disk. Callers that arrive meanwhile share it.
 * @param stopping ends the diagnosis. A caller's signal only ends its wait
 */
export function createNodeDoctor(config: Config, doctor: Doctor, stopping: AbortSignal): NodePorts["diagnose"] {
  let running: ReturnType<typeof diagnose> | undefined;

  async function diagnose() {
    const signal = AbortSignal.any([stopping, AbortSignal.timeout(TIMEOUT_MS)]);
    const host = await checkHost(config, process.env, signal);
    const events = await Array.fromAsync(doctor.diagnose({ timeoutMs: TELEMETRY_TIMEOUT_MS, signal }));
    return { hostChecks: checksOf(host), telemetryChecks: checksOf(events.map(diagnosisToMessage)) };
  }

  return (signal) => {
    running ??= diagnose().finally(() => (running = undefined));
    return unlessAborted(running, signal);
  };
}

function checksOf(responses: readonly DiagnoseTelemetryResponse[]): TelemetryCheck[] {
  return responses.flatMap(({ event }) => (event.case === "check" ? [event.value] : []));
}
