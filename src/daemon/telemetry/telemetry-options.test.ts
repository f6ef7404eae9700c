import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import fc from "fast-check";
import { loadConfig } from "#config/config.ts";
import { otelVariables } from "#config/otel-variables.ts";
import type { Secret } from "#base/secret.ts";
import { resolveDestination } from "#telemetry/otlp/destination.ts";
import type { TelemetryOptions } from "#telemetry/telemetry-options.ts";
import { telemetryOptionsOf } from "./telemetry-options.ts";

async function withDirectory(use: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-options-"));
  try {
    await use(directory);
  } finally {
    await rm(directory, { recursive: true });
  }
}

async function optionsOf(
  directory: string,
  toml: string,
  environment: Readonly<Record<string, string>> = {},
): Promise<TelemetryOptions> {
  const file = join(directory, "node.toml");
  await writeFile(file, toml);
  const host = { isRoot: false, workingDirectory: directory };
  const { config } = await loadConfig(file, { environment, host });
  const resource = { serviceVersion: "1.0.0", clusterId: "c", nodeId: "n", environment: {} };
  return telemetryOptionsOf(config, resource, { colour: false });
}

test("without a destination, nothing is exported", () =>
  withDirectory(async (directory) => {
    const { logging, metrics, tracing } = await optionsOf(directory, "");
    assert.deepEqual([tracing.destinations, metrics.destinations, logging.destinations], [[], [], []]);
    assert.equal(tracing.enabled, true, "spans are recorded in any case");
  }));

/** What passes for a certificate until it is used. */
const pem = (name: string): string => `-----BEGIN ${name}-----`;

test("configuration keys are passed to telemetry: preferences, limits, certificates, spool", () =>
  withDirectory(async (directory) => {
    for (const name of ["ca", "cert", "key"]) await writeFile(join(directory, `${name}.pem`), pem(name));
    const options = await optionsOf(
      directory,
      `[node]
data_dir = "data"
[observability]
deployment_environment = "staging"
[observability.metrics]
temporality = "delta"
cardinality_limits = { "blixard.vm.state" = 5000 }
[observability.tracing]
otlp_endpoint = "https://collector:4317"
ca_file = "ca.pem"
client_certificate_file = "cert.pem"
client_key_file = "key.pem"
slow_thresholds = { "vm.start" = "10s" }
batch = { queue_size = 100 }
limits = { event_count = 7 }
[observability.context]
baggage_allowed = ["tenant", "team.*"]
[observability.spool]
limit = "8MiB"
replay_metrics = true
[observability.doctor]
tempo_url = "http://tempo:3200"
`,
    );
    const [traces] = options.tracing.destinations;
    assert.equal(traces?.tls?.certificateAuthorities, pem("ca"));
    assert.equal(traces?.tls?.clientCertificate, pem("cert"));
    assert.equal(traces?.tls?.clientKey?.reveal(), pem("key"));
    assert.equal(traces?.temporality, undefined);
    assert.equal(options.metrics.destinations[0]?.temporality, "delta");
    assert.equal(options.metrics.guestDestinations?.[0]?.temporality, "delta");
    assert.deepEqual({ ...options.metrics.seriesLimits }, { "blixard.vm.state": 5000 });
    assert.deepEqual({ ...options.tracing.slowThresholdsMs }, { "vm.start": 10_000 });
    assert.equal(options.tracing.batch?.queueSize, 100);
    assert.equal(options.tracing.limits?.eventCount, 7);
    assert.deepEqual(options.context?.baggageAllowed, ["tenant", "team.*"]);
    assert.equal(options.resource.deploymentEnvironment, "staging");
    assert.equal(options.doctor?.tempoUrl, "http://tempo:3200");
    assert.deepEqual(options.spool, {
      directory: join(directory, "data", "telemetry", "spool"),
      maximumBytes: 8 * 1024 * 1024,
      replayMetrics: true,
    });
    const off = await optionsOf(
      directory,
      `[observability.tracing]\notlp_endpoint = "http://c:4317"\n[observability.spool]\nenabled = false`,
    );
    assert.equal(off.spool, undefined);
  }));

test("several exporters of OTEL_CONFIG_FILE are several destinations, each with its own credentials", () =>
  withDirectory(async (directory) => {
    await writeFile(
      join(directory, "otel.yaml"),
      `file_format: "1.1"
logger_provider:
  processors:
    - batch: { exporter: { otlp_grpc: { endpoint: "http://one:4317" } } }
    - batch: { exporter: { otlp_http: { endpoint: "http://two/v1/logs", headers: [{ name: k, value: "\${KEY}" }] } } }
`,
    );
    const { logging, tracing } = await optionsOf(
      directory,
      `[observability.tracing]\notlp_endpoint = "http://toml:4317"`,
      { OTEL_CONFIG_FILE: "otel.yaml", KEY: "v" },
    );
    assert.deepEqual(tracing.destinations, []);
    assert.deepEqual(
      logging.destinations.map(({ endpoint, protocol, headers }) => [
        endpoint,
        protocol,
        (headers?.["k"] as Secret | undefined)?.reveal(),
      ]),
      [
        ["http://one:4317", "grpc", undefined],
        ["http://two/v1/logs", "http/protobuf", "v"],
      ],
    );
  }));

test("an unreadable certificate is reported with its path", () =>
  withDirectory(async (directory) => {
    const toml = `[observability.tracing]\notlp_endpoint = "https://c:4317"\nca_file = "nowhere.pem"`;
    await assert.rejects(optionsOf(directory, toml), {
      code: "CONFIG_INVALID",
      message: /node\.toml:3:1: .*nowhere\.pem/,
    });
  }));

const strangeValues = [
  "localhost:4318",
  "localhost",
  "ftp://c:21",
  "http://user:password@c:4317",
  "http://c:4317",
  "https://c/v1/traces",
  "http/protobuf",
  "grpc",
  "HTTP/JSON",
  "api-key=abc,x-scope-orgid=",
  "api-key=abc,not a header",
  "authorization=Basic%20abc==",
  "=,=",
  "/missing.pem",
  "ca.pem",
  "0",
  "-1",
  "99999999999999999999",
  "true",
  "none",
  "otlp",
  "prometheus",
  "7001",
  "127.0.0.1",
  "%zz",
  "💥",
];

test("the node starts with any values of the OTEL_* variables", () =>
  withDirectory(async (directory) => {
    await writeFile(join(directory, "ca.pem"), "-----BEGIN CERTIFICATE-----\n");
    const names = otelVariables.map(({ name }) => name).filter((name) => !name.endsWith("CONFIG_FILE"));
    const environments = fc.dictionary(fc.constantFrom(...names), fc.constantFrom(...strangeValues), { maxKeys: 12 });
    await fc.assert(
      fc.asyncProperty(environments, async (environment) => {
        const toml = `[node]\nbind = "127.0.0.1:7001"`;
        const { logging, metrics, tracing } = await optionsOf(directory, toml, environment);
        for (const destination of tracing.destinations) resolveDestination(destination, "traces");
        for (const destination of metrics.destinations) resolveDestination(destination, "metrics");
        for (const destination of logging.destinations) resolveDestination(destination, "logs");
      }),
    );
  }));

test("OTEL_EXPORTER_OTLP_HEADERS sends every valid header, also an empty one", () =>
  withDirectory(async (directory) => {
    const headersOf = async (text: string): Promise<unknown> => {
      const environment = { OTEL_EXPORTER_OTLP_ENDPOINT: "http://c:4318", OTEL_EXPORTER_OTLP_HEADERS: text };
      const { tracing } = await optionsOf(directory, "", environment);
      const headers = Object.entries(tracing.destinations[0]?.headers ?? {});
      return Object.fromEntries(headers.map(([name, value]) => [name, (value as Secret).reveal()]));
    };
    assert.deepEqual(await headersOf("api-key=abc,x-scope-orgid="), { "api-key": "abc", "x-scope-orgid": "" });
    assert.deepEqual(await headersOf("api-key=abc, content-type=text/plain,lonely"), { "api-key": "abc" });
  }));

test("an unreadable certificate of an OTEL_* variable causes a warning, and the file's setting is used", () =>
  withDirectory(async (directory) => {
    await writeFile(join(directory, "ours.pem"), pem("ours"));
    const toml = `[observability.tracing]\notlp_endpoint = "https://c:4317"\nca_file = "ours.pem"`;
    const { tracing } = await optionsOf(directory, toml, { OTEL_EXPORTER_OTLP_CERTIFICATE: "nowhere.pem" });
    assert.equal(tracing.destinations[0]?.tls?.certificateAuthorities, pem("ours"));
  }));
