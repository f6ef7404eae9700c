/**
 * The metrics server with the configured options. Renewed certificates are loaded without a restart: their files are
 * checked every few seconds. If they are not valid (for example, a new certificate without its key), the old ones stay
 * in use.
 */
import { stat } from "node:fs/promises";
import { formatSocketAddress } from "#base/url-parts.ts";
import type { Config } from "#config/config.ts";
import { isWildcardHost } from "#config/value-kinds.ts";
import type { Clock } from "#base/clock.ts";
import type { MetricsEndpoint } from "#model/cluster/node.ts";
import { Secret } from "#base/secret.ts";
import type { Repetition } from "#base/tasks.ts";
import type { TelemetryRuntime } from "#telemetry/create-telemetry.ts";
import type { MetricsServer, MetricsServerTls } from "#telemetry/http/metrics-server.ts";
import { DISCOVERY_PATH, type KnownNodes } from "#telemetry/http/prometheus-discovery.ts";
import type { Readiness } from "#telemetry/http/readiness.ts";
import { planAdvertisedAddress, readMachineAddresses } from "../addresses/advertised-address.ts";
import { reportCertificates } from "./certificate-expirations.ts";
import { readPem } from "../files/tls-files.ts";

type HttpServerConfig = Config["observability"]["metrics"]["httpServer"];

export interface MetricsListenerOptions {
  readonly config: HttpServerConfig;
  /** Host names of this node. */
  readonly allowedHosts: readonly string[];
  readonly telemetry: Pick<TelemetryRuntime, "startMetricsServer" | "tasks" | "logger" | "metrics">;
  readonly clock: Clock;
  readonly readiness: () => Readiness;
  readonly knownNodes: () => KnownNodes | undefined;
}

export interface MetricsListener {
  /** URL of the page on this machine. */
  readonly url: string;
  /** URL of the page for other machines. */
  readonly advertised: Pick<MetricsEndpoint, "address" | "scheme" | "path">;
  /** URL of Prometheus's discovery for other machines. */
  readonly discoveryUrl: string;
  close(): Promise<void>;
}

const PAGE_PATH = "/metrics";
const WATCH_INTERVAL_MS = 10_000;

/** @throws BlixardError PORT_TAKEN, CONFIG_INVALID, CONFIG_UNREADABLE */
export async function startMetricsListener(options: MetricsListenerOptions): Promise<MetricsListener> {
  const { config } = options;
  const before = await fingerprintOf(config);
  const tls = config.certificateFile === undefined ? undefined : await readTls(config);
  const machine = await readMachineAddresses();
  const server = await options.telemetry.startMetricsServer({
    bind: config.bind,
    readiness: options.readiness,
    knownNodes: options.knownNodes,
    tls,
    basicAuth: basicAuthOf(config),
    bearerToken: config.bearerToken,
    allowedHosts: [
      ...options.allowedHosts,
      machine.hostName,
      ...(config.advertise === undefined ? [] : [config.advertise.host]),
    ],
    scopeLabels: config.scopeLabels,
    created: config.created,
  });
  if (tls !== undefined) report(options, tls);
  const watching = tls === undefined ? undefined : watch(before, server, options);
  watching?.start(WATCH_INTERVAL_MS);
  const { scheme, address } = server;
  const listening = { host: config.bind.host, port: address.port };
  const advertised = planAdvertisedAddress(config.advertise, listening, machine);
  return {
    url: `${scheme}://${formatSocketAddress({ host: ownHost(address.host), port: address.port })}${PAGE_PATH}`,
    advertised: { address: advertised, scheme, path: PAGE_PATH },
    discoveryUrl: `${scheme}://${advertised}${DISCOVERY_PATH}`,
    async close() {
      await watching?.stop();
      await server.close();
    },
  };
}

function basicAuthOf({ basicAuth }: HttpServerConfig): { username: string; password: Secret } | undefined {
  const { username, password } = basicAuth;
  return username === undefined || password === undefined ? undefined : { username, password };
}

async function readTls(config: HttpServerConfig): Promise<MetricsServerTls> {
  const [certificate = "", key = "", clientAuthorities] = await Promise.all([
    readPem(config.certificateFile),
    readPem(config.keyFile),
    readPem(config.clientCaFile),
  ]);
  return { certificate, key: new Secret(key), clientAuthorities };
}

function report({ telemetry: { metrics } }: MetricsListenerOptions, tls: MetricsServerTls): void {
  reportCertificates(metrics, "metrics_server", [tls.certificate]);
  reportCertificates(metrics, "metrics_client_ca", [tls.clientAuthorities]);
}

/** Loads new files. */
function watch(before: string, server: MetricsServer, options: MetricsListenerOptions): Repetition {
  const { config, clock, telemetry } = options;
  let known = before;
  const warning = "the metrics listener keeps its old certificate";
  return telemetry.tasks.repeat(
    { name: "metrics_certificate", warning, clock, backoff: WATCH_INTERVAL_MS },
    async () => {
      const present = await fingerprintOf(config);
      if (present === known) return WATCH_INTERVAL_MS;
      const tls = await readTls(config);
      // If files change while they are read, they are read again.
      if ((await fingerprintOf(config)) !== present) return WATCH_INTERVAL_MS;
      server.renewTls(tls);
      report(options, tls);
      known = present;
      telemetry.logger.info("the metrics listener uses its renewed certificate");
      return WATCH_INTERVAL_MS;
    },
  );
}

/** Changes when any of the files changes, including through symbolic links. */
async function fingerprintOf(config: HttpServerConfig): Promise<string> {
  const paths = [config.certificateFile, config.keyFile, config.clientCaFile].filter((path) => path !== undefined);
  const facts = await Promise.all(paths.map((path) => stat(path).catch(() => undefined)));
  return JSON.stringify(facts.map((fact) => [fact?.ino, fact?.size, fact?.mtimeMs]));
}

/** Host name that this machine uses for itself. */
function ownHost(host: string): string {
  if (!isWildcardHost(host)) return host;
  return host.includes(":") ? "::1" : "127.0.0.1";
}
