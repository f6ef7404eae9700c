/** Telemetry and the metrics server: started first, stopped last. */
import { toBlixardError } from "#base/errors.ts";
import { nodeBuildInfo } from "#gen/telemetry/metrics.ts";
import type { MetricsEndpoint } from "#model/cluster/node.ts";
import { writesToJournal } from "#process/journal.ts";
import { createTelemetry, type TelemetryRuntime } from "#telemetry/create-telemetry.ts";
import type { Doctor } from "#telemetry/doctor/doctor.ts";
import { prometheusIdentity } from "#telemetry/resource/prometheus-identity.ts";
import type { TelemetryOptions } from "#telemetry/telemetry-options.ts";
import type { NodeEnvironment } from "../node-environment.ts";
import { reportCertificates } from "./certificate-expirations.ts";
import type { Lifecycle } from "../lifecycle.ts";
import { type MetricsListener, type MetricsListenerOptions, startMetricsListener } from "./metrics-listener.ts";
import { createNodeDoctor } from "./telemetry-inspection.ts";
import { telemetryOptionsOf } from "./telemetry-options.ts";

export interface Observability {
  readonly telemetry: TelemetryRuntime;
  /** URL of the metrics page, if it is enabled. */
  readonly metricsUrl: string | undefined;
  /** URL for other machines, and the labels of the series. */
  readonly metricsEndpoint: MetricsEndpoint | undefined;
  readonly doctor: Doctor;
}

const FLUSH_TIMEOUT_MS = 5_000;

/** @throws BlixardError PORT_TAKEN, CONFIG_INVALID, CONFIG_UNREADABLE */
export async function startObservability(
  options: NodeEnvironment & Pick<MetricsListenerOptions, "readiness" | "knownNodes">,
  lifecycle: Lifecycle,
): Promise<Observability> {
  const { config, nodeId, clusterId } = options;
  const resource = {
    serviceVersion: options.version,
    clusterId,
    nodeId,
    environment: process.env,
  };
  const log = {
    colour: process.stderr.isTTY && process.env["NO_COLOR"] === undefined,
    toJournal: writesToJournal(process.env),
  };
  const telemetryOptions = await telemetryOptionsOf(config, resource, log);
  const telemetry = createTelemetry({ ...telemetryOptions, clock: options.clock });
  telemetry.metrics.bind(nodeBuildInfo, {
    "blixard.node.id": nodeId,
    "service.version": options.version,
    "process.runtime.name": "nodejs",
    "process.runtime.version": process.versions.node,
  });
  reportOtlpCertificates(telemetry, telemetryOptions);
  lifecycle.started("telemetry", () => telemetry.shutdown(FLUSH_TIMEOUT_MS), FLUSH_TIMEOUT_MS + 1_000);
  const { enabled, metrics } = config.observability;
  const observed = (listener?: MetricsListener): Observability => ({
    telemetry,
    metricsUrl: listener?.url,
    metricsEndpoint:
      listener === undefined ? undefined : { ...listener.advertised, ...prometheusIdentity(telemetry.resource) },
    doctor: createNodeDoctor(telemetryOptions, telemetry, listener),
  });
  if (!enabled || !metrics.httpServer.enabled) return observed();
  const { bind } = metrics.httpServer;
  const listenAt = (port: number): Promise<MetricsListener> =>
    startMetricsListener({
      config: { ...metrics.httpServer, bind: { ...bind, port } },
      allowedHosts: options.config.api.allowedHosts,
      telemetry,
      clock: options.clock,
      readiness: options.readiness,
      knownNodes: options.knownNodes,
    });
  const listener = await listenAt(bind.port).catch(async (error: unknown) => {
    // Prometheus and Cockpit have the same default port.
    if (!config.hasDefaultMetricsBind || toBlixardError(error).code !== "PORT_TAKEN") throw error;
    const moved = await listenAt(0);
    telemetry.logger.warn(
      `another program uses port ${bind.port}, so the metrics page is at ${moved.url}; set observability.metrics.http_server.bind to give it a fixed port`,
    );
    return moved;
  });
  lifecycle.started("metrics listener", () => listener.close());
  return observed(listener);
}

function reportOtlpCertificates({ metrics }: TelemetryRuntime, options: TelemetryOptions): void {
  const tls = [options.tracing, options.metrics, options.logging].flatMap(({ destinations }) =>
    destinations.map((destination) => destination.tls),
  );
  const shown = tls.map((own) => own?.clientCertificate);
  const trusted = tls.map((own) => own?.certificateAuthorities);
  reportCertificates(metrics, "otlp_client", shown);
  reportCertificates(metrics, "otlp_ca", trusted);
}
