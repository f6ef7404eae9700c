/**
 * Rules between keys, for values that are valid alone but not together. Each rule checks the complete configuration and
 * reports one key, at the position where it was set.
 */
import { isIP } from "node:net";
import { formatSocketAddress } from "#base/url-parts.ts";
import { isLoopback } from "./proxy.ts";
import type { Config } from "./schema.ts";
import type { SocketAddress } from "./value-kinds.ts";

export interface RuleViolation {
  /** The key to report. Its position is where it was set. */
  readonly path: string;
  readonly message: string;
}

export function checkRules(config: Config): readonly RuleViolation[] {
  return [
    ...checkListeners(config),
    ...checkMetricsPage(config),
    ...checkCapacity(config),
    ...checkStore(config),
    ...checkOtlp(config),
    ...checkPair("acme", { eab_key_id: config.acme.eabKeyId, eab_hmac_key: config.acme.eabHmacKey }),
  ];
}

function* checkListeners({ node, observability }: Config): Iterable<RuleViolation> {
  const { httpServer } = observability.metrics;
  if (
    httpServer.enabled &&
    node.bind.port !== 0 &&
    node.bind.port === httpServer.bind.port &&
    overlap(node.bind, httpServer.bind)
  ) {
    yield {
      path: "observability.metrics.http_server.bind",
      message: `is the same port as node.bind (${formatSocketAddress(node.bind)})`,
    };
  }
}

function* checkMetricsPage({ observability }: Config): Iterable<RuleViolation> {
  const path = "observability.metrics.http_server";
  const { basicAuth, bearerToken, certificateFile, clientCaFile, keyFile } = observability.metrics.httpServer;
  yield* checkPair(path, { certificate_file: certificateFile, key_file: keyFile });
  yield* checkPair(`${path}.basic_auth`, basicAuth);
  if (clientCaFile !== undefined && certificateFile === undefined)
    yield {
      path: `${path}.client_ca_file`,
      message: `needs ${path}.certificate_file too: clients present certificates only over TLS`,
    };
  if (basicAuth.username !== undefined && bearerToken !== undefined)
    yield { path: `${path}.bearer_token`, message: `cannot be combined with ${path}.basic_auth` };
}

/** Valid but rarely intended. */
export function checkAdvice(config: Config): readonly string[] {
  return [...adviseOnMetricsPage(config), ...adviseOnSchemes(config)];
}

function adviseOnMetricsPage({ observability: { enabled, metrics } }: Config): readonly string[] {
  const { basicAuth, bearerToken, bind, certificateFile, clientCaFile, enabled: served } = metrics.httpServer;
  const authenticated = basicAuth.username !== undefined || bearerToken !== undefined || clientCaFile !== undefined;
  if (!enabled || !served || isLoopback(bind.host) || (certificateFile !== undefined && authenticated)) return [];
  return [
    `observability.metrics.http_server.bind: other machines can reach ${formatSocketAddress(bind)}, ${
      certificateFile === undefined
        ? "and the metrics are neither encrypted nor limited to known scrapers there: set certificate_file and key_file, and bearer_token or basic_auth"
        : "and anybody may read the metrics there: set bearer_token, basic_auth or client_ca_file"
    }`,
  ];
}

function adviseOnSchemes({ destinations: { traces, metrics, logs, guestMetrics } }: Config): readonly string[] {
  const incomplete = [...traces, ...metrics, ...logs, ...guestMetrics].filter(
    ({ endpoint, protocol }) => !endpoint.includes("://") && protocol?.startsWith("http/") === true,
  );
  return [...new Set(incomplete.map(({ endpoint }) => endpoint))].map(
    (endpoint) =>
      `the OTLP endpoint ${endpoint} has no scheme. Plain text is used, or TLS on port 443: write http:// or https:// in front of it`,
  );
}

function* checkCapacity({ node: { capacity, reserved } }: Config): Iterable<RuleViolation> {
  const pairs = [
    ["vcpus", capacity.vcpus, reserved.vcpus],
    ["memory", capacity.memoryBytes, reserved.memoryBytes],
    ["disk", capacity.diskBytes, reserved.diskBytes],
  ] as const;
  for (const [key, available, kept] of pairs) {
    if (available !== undefined && kept >= available) {
      yield {
        path: `node.capacity.${key}`,
        message: `node.reserved.${key} leaves nothing for guests`,
      };
    }
  }
}

function* checkStore({ store }: Config): Iterable<RuleViolation> {
  if (store.endpoints?.length === 0)
    yield {
      path: "store.endpoints",
      message: "expected at least one endpoint; leave it out for an etcd of the node's own",
    };
  const pair = { certificate_file: store.certificateFile, key_file: store.keyFile };
  if (store.endpoints === undefined) {
    for (const [key, value] of Object.entries({ ca_file: store.caFile, ...pair })) {
      if (value !== undefined) yield { path: `store.${key}`, message: "is only used with store.endpoints" };
    }
  }
  yield* checkPair("store", pair);
}

function* checkOtlp({ observability, otelFile }: Config): Iterable<RuleViolation> {
  // If a file defines the destinations, the keys of the sections are reset.
  if (otelFile !== undefined) return;
  const { tracing, metrics, logging } = observability;
  if (tracing.enabled && tracing.otlpEndpoint === undefined) yield withoutEndpoint("observability.tracing", "enabled");
  if (metrics.otlpEnabled && metrics.otlpEndpoint === undefined)
    yield withoutEndpoint("observability.metrics", "otlp_enabled");
  else if (metrics.otlpGuestsEnabled && metrics.otlpEndpoint === undefined)
    yield withoutEndpoint("observability.metrics", "otlp_guests_enabled");
  if (logging.otlpEnabled && logging.otlpEndpoint === undefined)
    yield withoutEndpoint("observability.logging", "otlp_enabled");
  for (const [section, signal] of Object.entries({ tracing, metrics, logging })) {
    const path = `observability.${section}`;
    const { basicAuth, headers } = signal;
    yield* checkPair(`${path}.basic_auth`, basicAuth);
    yield* checkPair(path, {
      client_certificate_file: signal.clientCertificateFile,
      client_key_file: signal.clientKeyFile,
    });
    if (
      basicAuth.username !== undefined &&
      Object.keys(headers ?? {}).some((name) => name.toLowerCase() === "authorization")
    ) {
      yield { path: `${path}.headers`, message: `has Authorization, which ${path}.basic_auth sets too: keep one` };
    }
  }
}

function withoutEndpoint(section: string, key: string): RuleViolation {
  return { path: `${section}.${key}`, message: `is true, but there is no ${section}.otlp_endpoint to export to` };
}

/** Either both keys of `pair` are set, or none. */
function* checkPair(section: string, pair: Readonly<Record<string, unknown>>): Iterable<RuleViolation> {
  const given = Object.keys(pair).find((key) => pair[key] !== undefined);
  const missing = Object.keys(pair).find((key) => pair[key] === undefined);
  if (given && missing) yield { path: `${section}.${given}`, message: `needs ${section}.${missing} too` };
}

function overlap(left: SocketAddress, right: SocketAddress): boolean {
  const every = ["0.0.0.0", "::"];
  return (
    left.host === right.host ||
    every.includes(left.host) ||
    every.includes(right.host) ||
    (isLoopback(left.host) && isLoopback(right.host) && isIP(left.host) === isIP(right.host))
  );
}
