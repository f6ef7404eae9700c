/** Decides at which OTLP ports the guest's agent listens, and which variables lead a program there. Pure. */
import type { ImageConfig } from "#model/image/image-config.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { commandOf, ownVariablesOf, type Program } from "./program-process.ts";

const GRPC_PORT = 4317;
const HTTP_PORT = 4318;
/** Releases are judged by the metrics, and the usual minute between two exports is too long for that. */
const FREQUENT_METRICS_MS = 10_000;

export interface ProgramWithImage {
  readonly program: Program;
  readonly image: ImageConfig;
}

/**
 * A program such as Jaeger listens at these ports itself, and the kernel gives a port to only one socket. So the agent
 * leaves each port alone that the VM or one of its images names as its own.
 */
export function planTelemetryPorts(spec: VmSpec, programs: readonly ProgramWithImage[]): readonly number[] {
  if (spec.guestAgent === false || spec.guestTelemetry === "off") return [];
  const published = "ports" in spec.network ? (spec.network.ports ?? []) : [];
  const declared = [
    ...[spec.readyPort, spec.livePort, ...published.map(({ guestPort }) => guestPort)],
    ...programs.flatMap(({ image }) => image.exposedPorts.map(({ port }) => port)),
  ];
  const settings = programs.flatMap(({ program, image }) => [
    ...commandOf(image, program),
    ...[...image.environment, ...ownVariablesOf(spec, program.name)].filter(
      (text) => !text.startsWith("OTEL_EXPORTER_"),
    ),
  ]);
  const files = spec.files.flatMap(({ entries }) =>
    entries.map(({ content }) => Buffer.from(content, "base64").toString("latin1")),
  );
  return [GRPC_PORT, HTTP_PORT].filter((port) => {
    const address = listenAddressPattern(port);
    // `-p 4318` and `PORT=4318` name a port by itself. In a file, that number may mean anything.
    const alone = new RegExp(String.raw`(?:^|[\s=])${port}(?:$|[\s;&])`);
    const isNamed = settings.some((text) => address.test(text) || alone.test(text));
    return !declared.includes(port) && !isNamed && !files.some((text) => address.test(text));
  });
}

/** An exporter names a host. Only a server names all addresses, or none. */
function listenAddressPattern(port: number): RegExp {
  return new RegExp(String.raw`(?:^|[\s"'=]|0\.0\.0\.0|\[::\]|\*):${port}(?!\d)`);
}

const NAMES_ENDPOINT = /^OTEL_EXPORTER_OTLP_(?:[A-Z]+_)?ENDPOINT$/;
const NAMES_METRICS_ENDPOINT = /^OTEL_EXPORTER_OTLP_(?:METRICS_)?ENDPOINT$/;

/**
 * The program's own variables replace these. A program that names any endpoint gets no protocol, which would apply to that
 * endpoint too. Its other signals then go to the default of its exporter, which is one of the agent's two ports.
 */
export function planTelemetryVariables(
  ports: readonly number[],
  ownNames: readonly string[],
  hasFrequentMetrics: boolean,
): readonly string[] {
  if (!ports.includes(HTTP_PORT)) return [];
  const lacks = (pattern: RegExp): boolean => !ownNames.some((name) => pattern.test(name));
  const exporter = [
    `OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:${HTTP_PORT}`,
    "OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf",
  ];
  const isFrequent = hasFrequentMetrics && lacks(NAMES_METRICS_ENDPOINT);
  return [
    ...(lacks(NAMES_ENDPOINT) ? exporter : []),
    ...(isFrequent ? [`OTEL_METRIC_EXPORT_INTERVAL=${FREQUENT_METRICS_MS}`] : []),
  ];
}
