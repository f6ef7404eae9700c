/** Maps the configuration to the options of telemetry. */
import { join } from "node:path";
import type { Config } from "#config/config.ts";
import type { Destination } from "#config/destinations.ts";
import type { OtlpOptions, ResourceOptions, SpoolOptions, TelemetryOptions } from "#telemetry/telemetry-options.ts";
import { readClientTls } from "../files/tls-files.ts";

/**
 * Spans are recorded whenever observability is enabled, even if they are not exported.
 * @throws BlixardError CONFIG_UNREADABLE if a certificate cannot be read
 */
export async function telemetryOptionsOf(
  config: Config,
  resource: Omit<ResourceOptions, "serviceName" | "clusterName" | "deploymentEnvironment" | "attributes">,
  log: Pick<TelemetryOptions["logging"], "colour" | "toJournal">,
): Promise<TelemetryOptions> {
  const { enabled, metrics, tracing, logging, context, deploymentEnvironment, resourceAttributes, doctor } =
    config.observability;
  const [traces, metricsTo, logs, guestDestinations] = await Promise.all([
    otlpOptionsOf(config.destinations.traces, resource.environment),
    otlpOptionsOf(config.destinations.metrics, resource.environment),
    otlpOptionsOf(config.destinations.logs, resource.environment),
    otlpOptionsOf(config.destinations.guestMetrics, resource.environment),
  ]);
  const { guests } = config.observability;
  const { maxSpans, maxSizeBytes } = tracing.recorder;
  return {
    resource: {
      ...resource,
      serviceName: tracing.serviceName,
      clusterName: config.cluster.name,
      deploymentEnvironment,
      attributes: resourceAttributes,
    },
    tracing: {
      enabled,
      samplingRatio: tracing.samplingRatio,
      idGenerator: tracing.idGenerator,
      slowThresholdsMs: tracing.slowThresholdsMs,
      recorder: { maximumSpans: maxSpans, maximumBytes: maxSizeBytes },
      destinations: traces,
      batch: tracing.batch,
      limits: tracing.limits,
      exceptions: tracing.exceptions,
    },
    metrics: {
      enabled: enabled && metrics.enabled,
      runtimeMetrics: metrics.runtimeMetrics,
      exemplars: metrics.exemplars,
      exponentialHistograms: metrics.exponentialHistograms,
      exportIntervalMs: metrics.exportIntervalMs,
      exportTimeoutMs: metrics.exportTimeoutMs,
      cardinalityLimit: metrics.cardinalityLimit,
      seriesLimits: metrics.cardinalityLimits,
      destinations: metricsTo,
      guestDestinations,
    },
    logging: {
      level: logging.level,
      format: logging.format,
      ...log,
      destinations: logs,
      batch: logging.batch,
      limits: logging.limits,
    },
    context,
    doctor,
    guests: { bytesPerSecond: guests.maxRateBytes, maximumSeries: guests.maxSeries },
    spool: spoolOptionsOf(config),
  };
}

function spoolOptionsOf({ node, observability: { spool } }: Config): SpoolOptions | undefined {
  if (!spool.enabled) return undefined;
  return {
    directory: join(node.dataDir, "telemetry", "spool"),
    maximumBytes: spool.limitBytes,
    replayMetrics: spool.replayMetrics,
  };
}

function otlpOptionsOf(
  destinations: readonly Destination[],
  environment: ResourceOptions["environment"] = {},
): Promise<readonly OtlpOptions[]> {
  return Promise.all(
    destinations.map(async ({ caFile, clientCertificateFile, clientKeyFile, ...rest }) => {
      const tls = await readClientTls({ caFile, certificateFile: clientCertificateFile, keyFile: clientKeyFile });
      return { ...rest, environment, tls };
    }),
  );
}
