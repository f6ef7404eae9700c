/** `blixard node doctor`: probes (effects) → facts → diagnosis (pure), in the messages of `telemetry doctor`. */
import type { Config } from "#config/config.ts";
import { currentUserId, type Environment, findCacheDir } from "#config/paths.ts";
import type { DiagnoseTelemetryResponse } from "#gen/api/blixard/v1/telemetry_pb.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { summarize } from "#telemetry/doctor/check.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { diagnosisToMessage } from "../telemetry/diagnosis-message.ts";
import { diagnoseHost } from "./diagnose-host.ts";
import { probeHost } from "./probe-host.ts";

/** The checks, then their summary. @throws errors of `probeHost` */
export async function checkHost(
  config: Config,
  environment: Environment,
  signal: AbortSignal,
): Promise<readonly DiagnoseTelemetryResponse[]> {
  const tools = toolsOf(environment);
  const clock = createSystemClock({ keepsAlive: true });
  const checks = diagnoseHost(await probeHost({ config, tools, isRoot: currentUserId() === 0, clock, signal }));
  return [
    ...checks.map((check) => diagnosisToMessage({ kind: "check", check })),
    diagnosisToMessage({ kind: "summary", summary: summarize(checks, "") }),
  ];
}

/** A service has these folders in its PATH, and a user often does not. */
export function toolsOf(environment: Environment): FindToolOptions {
  return { path: `${environment["PATH"] ?? ""}:/usr/sbin:/sbin`, cacheDir: findCacheDir(environment) };
}
