/** The API's view of this node's telemetry: the doctor, and the number of series. */
import { hostname } from "node:os";
import type { Config } from "#config/config.ts";
import type { DiagnoseTelemetryResponse } from "#gen/api/blixard/v1/telemetry_pb.ts";
import type { TelemetryRuntime } from "#telemetry/create-telemetry.ts";
import { createDoctor, type Doctor } from "#telemetry/doctor/doctor.ts";
import { forecastCardinality } from "#telemetry/metrics/cardinality-forecast.ts";
import { enabledDestinations } from "#telemetry/otlp/routes.ts";
import { readHostFacts } from "#telemetry/resource/host-facts.ts";
import { createResource, createScope } from "#telemetry/resource/resource.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import type { TelemetryOptions } from "#telemetry/telemetry-options.ts";
import { generateNodeId } from "../files/node-id.ts";
import { diagnosisToMessage } from "./diagnosis-message.ts";
import type { MetricsListener } from "./metrics-listener.ts";
import { telemetryOptionsOf } from "./telemetry-options.ts";

/**
 * Checks the destinations and backends of a configuration from this process, without a node.
 * @throws BlixardError CONFIG_UNREADABLE if a certificate cannot be read
 */
export async function* diagnoseConfig(
  config: Config,
  options: { readonly version: string; readonly timeoutMs: number; readonly signal: AbortSignal },
): AsyncGenerator<DiagnoseTelemetryResponse, void, void> {
  const identity = {
    serviceVersion: options.version,
    clusterId: "",
    nodeId: config.node.id ?? generateNodeId(hostname()),
    environment: process.env,
  };
  const telemetryOptions = await telemetryOptionsOf(config, identity, { colour: false });
  const doctor = createDoctor({
    ...waysOut(telemetryOptions),
    resource: createResource(telemetryOptions.resource, readHostFacts()),
    clock: createSystemClock({ keepsAlive: true }),
  });
  for await (const event of doctor.diagnose(options)) yield diagnosisToMessage(event);
}

/** @param listener the node's metrics server; undefined if there is none */
export function createNodeDoctor(
  options: TelemetryOptions,
  telemetry: TelemetryRuntime,
  listener: MetricsListener | undefined,
): Doctor {
  return createDoctor({
    ...waysOut(options),
    resource: telemetry.resource,
    clock: telemetry.clock,
    node: {
      pageUrl: () => listener?.url,
      discoveryUrl: () => listener?.discoveryUrl,
      status: () => telemetry.destinations(),
      tryOut: telemetry.tryOut,
      cardinality: () => (options.metrics.enabled ? telemetry.cardinality() : undefined),
    },
  });
}

function waysOut(options: TelemetryOptions) {
  return {
    destinations: enabledDestinations(options),
    backends: options.doctor ?? {},
    environment: options.resource.environment ?? {},
    scope: createScope(options.resource.serviceVersion),
  };
}

/** @param vms number of VMs with series on this node */
export function createCardinalityReader(telemetry: Pick<TelemetryRuntime, "cardinality">, vms: () => number) {
  return {
    read(options: { readonly additionalVms: number; readonly additionalAttributeValues: number }) {
      const report = telemetry.cardinality();
      const forecasts = forecastCardinality(report, { ...options, vms: vms() });
      return {
        ...report,
        metrics: report.metrics.flatMap((metric) => {
          const forecast = forecasts.metrics.get(metric.name);
          return forecast === undefined ? [] : [{ ...metric, forecast }];
        }),
        vms: vms(),
        forecast: forecasts.total,
      };
    },
  };
}
