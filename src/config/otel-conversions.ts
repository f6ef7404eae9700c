/** Converts values of `OTEL_*` variables to values of our keys. */
import { formatSocketAddress } from "#base/url-parts.ts";
import { commaSeparated, parsePair } from "./collection-kinds.ts";
import { otlpHeaders } from "./otlp-keys.ts";
import { readAs, type SocketAddress } from "./value-kinds.ts";

/** Access to other variables while one is converted. */
export interface OtelReading {
  /** Value of any variable. Undefined if it is unset or empty. */
  text(variable: string): string | undefined;
  /** Current value of a key. */
  current(path: string): unknown;
  set(path: string, text: string): void;
  /** Reports that the variable is ignored, with the reason. */
  warn(message: string): void;
  /** Reports a warning; the variable still applies. */
  remark(message: string): void;
}

/** Returns the key's value as text. Undefined if the variable is ignored, with a warning. */
export type Convert = (text: string, reading: OtelReading) => string | undefined;

export const lowerCase: Convert = (text) => text.toLowerCase();

/** Durations are integers, in milliseconds. */
export const milliseconds: Convert = (text) => (/^\d+$/.test(text) ? `${text}ms` : text);

/** Converts like `milliseconds`, but 0 means no limit and becomes the maximum. */
export function timeoutUpTo(longest: string): Convert {
  return (text, reading) => (/^0+$/.test(text) ? longest : milliseconds(text, reading));
}

/** Only `true` is true. Values other than `false` cause a warning. */
export function boolean(text: string, reading: OtelReading): boolean {
  const lowered = text.toLowerCase();
  if (lowered !== "true" && lowered !== "false") reading.remark("counts as false: expected true or false");
  return lowered === "true";
}

/** One invalid pair must not disable the others, which may include credentials. Values are never shown. */
export const usableHeaders: Convert = (text, reading) => {
  const pairs = text.split(",").filter((pair) => pair.trim() !== "");
  const problems = new Set<string>();
  const fail = (expectation: string): undefined => void problems.add(expectation);
  const usable = pairs.filter((pair) => readAs(otlpHeaders, pair, fail) !== undefined);
  const [problem] = problems;
  if (problem === undefined) return text;
  if (usable.length === 0) reading.warn(problem);
  else reading.remark(`${pairs.length - usable.length} of ${pairs.length} headers are left out: ${problem}`);
  return usable.length === 0 ? undefined : usable.join(",");
};

const LOG_LEVELS: Readonly<Record<string, string>> = {
  all: "debug",
  trace: "debug",
  verbose: "debug",
  debug: "debug",
  info: "info",
  warn: "warn",
  warning: "warn",
  error: "error",
  fatal: "error",
  off: "error",
  none: "error",
};

export const logLevel: Convert = (text, reading) => {
  const lowered = text.toLowerCase();
  const level = Object.hasOwn(LOG_LEVELS, lowered) ? LOG_LEVELS[lowered] : undefined;
  if (level === undefined) reading.warn("expected debug, info, warn or error");
  return level;
};

/** The list can contain entries for other signals. */
export const exceptionSignal: Convert = (text, reading) => {
  const items = listOf(text);
  if (items.includes("logs/dup")) return "both";
  if (items.includes("logs")) return "logs";
  reading.warn("expected logs or logs/dup");
  return undefined;
};

export const PROPAGATORS = ["tracecontext", "baggage", "b3", "b3multi", "jaeger", "xray"];

export function choosePropagators(text: string, reading: OtelReading): void {
  const names = [...new Set(listOf(text))];
  const known = names.filter((name) => PROPAGATORS.includes(name));
  const unknown = names.filter((name) => name !== "none" && !PROPAGATORS.includes(name));
  const path = "observability.context.propagators";
  if (names.includes("none") && known.length === 0) reading.set(path, "");
  else if (known.length > 0) reading.set(path, known.join(","));
  if (unknown.length === 0) return;
  const message = `propagator ${named(unknown)} is not supported; use ${PROPAGATORS.join(", ")}, or none`;
  if (known.length > 0) reading.remark(message);
  else reading.warn(message);
}

const RATIO = "observability.tracing.sampling_ratio";
const ARGUMENT = "OTEL_TRACES_SAMPLER_ARG";

/** Only the decision for new traces is configurable. The decision of a trusted caller is always followed. */
export function chooseSampler(text: string, reading: OtelReading): void {
  const sampler = text.toLowerCase().replace(/^parentbased_/, "");
  if (sampler === "always_on") reading.set(RATIO, "1");
  else if (sampler === "always_off") reading.set(RATIO, "0");
  else if (sampler !== "traceidratio")
    reading.warn("use always_on, always_off or traceidratio, with or without parentbased_");
  // A valid argument sets the ratio when it is read itself.
  else if (!isRatio(reading.text(ARGUMENT))) reading.set(RATIO, "1");
}

export function samplerArgumentAlone(text: string, reading: OtelReading): void {
  const sampler = reading.text("OTEL_TRACES_SAMPLER")?.toLowerCase();
  if (sampler === undefined) reading.warn("it counts only with OTEL_TRACES_SAMPLER");
  else if (!sampler.endsWith("traceidratio")) reading.warn("the sampler has no argument");
  else if (isRatio(text)) reading.set(RATIO, String(Number(text)));
  else reading.warn("expected a number from 0 to 1");
}

function isRatio(text: string | undefined): boolean {
  return text !== undefined && /^\+?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i.test(text) && Number(text) <= 1;
}

export interface ExporterChoice {
  readonly section: string;
  /** The key that enables OTLP. */
  readonly switchKey: string;
  /** Another supported exporter, and the key that enables it. */
  readonly local?: { readonly name: string; readonly key?: string };
}

/** A list of exporters. Unsupported ones are ignored with a warning. If none remains, nothing changes. */
export function chooseExporters({ section, switchKey, local }: ExporterChoice) {
  return (text: string, reading: OtelReading): void => {
    const names = listOf(text);
    const known = names.filter((name) => ["otlp", "none", local?.name].includes(name));
    const unknown = names.filter((name) => !known.includes(name));
    if (unknown.length > 0) {
      const message = `exporter ${named(unknown)} is not supported; use otlp, ${local === undefined ? "" : `${local.name}, `}or none`;
      if (known.length > 0) reading.remark(message);
      else reading.warn(message);
    }
    if (known.length === 0) return;
    const exports = known.includes("otlp");
    const endpointKey = `${section}.otlp_endpoint`;
    if (exports && reading.current(endpointKey) === undefined)
      reading.set(endpointKey, defaultEndpoint(reading.current(`${section}.protocol`)));
    reading.set(switchKey, String(exports));
    if (local?.key !== undefined && known.includes(local.name)) reading.set(local.key, "true");
  };
}

/** The specification's default, which depends on the protocol. */
function defaultEndpoint(protocol: unknown): string {
  return typeof protocol === "string" && protocol.startsWith("http/")
    ? "http://localhost:4318"
    : "http://localhost:4317";
}

export function readPrometheusAddress(reading: OtelReading): void {
  const path = "observability.metrics.http_server.bind";
  const { host, port } = reading.current(path) as SocketAddress;
  const givenHost = reading.text("OTEL_EXPORTER_PROMETHEUS_HOST") ?? host;
  const givenPort = reading.text("OTEL_EXPORTER_PROMETHEUS_PORT") ?? String(port);
  const bare = givenHost.replace(/^\[(.*)\]$/, "$1");
  reading.set(path, `${formatSocketAddress({ host: bare, port: 0 }).replace(/0$/, "")}${givenPort}`);
}

const ATTRIBUTES = "observability.resource_attributes";
const SERVICE_NAME = "observability.tracing.service_name";

/** If any part is invalid, everything is discarded, as the specification requires. */
export function readResourceAttributes(text: string, reading: OtelReading): void {
  const own = parseAttributes(text);
  if (own === undefined) {
    reading.warn("expected key=value,key=value, percent-encoded");
    return;
  }
  const entities = reading.text("OTEL_ENTITIES");
  // Warnings about it were reported when it was read first.
  setAttributes({ ...(entities === undefined ? {} : parseEntities(entities).attributes), ...own }, reading);
}

export function readEntities(text: string, reading: OtelReading): void {
  const { attributes, skipped, conflicting } = parseEntities(text);
  const reasons = [
    ...(skipped === 0 ? [] : [`${skipped} malformed parts are left out`]),
    ...(conflicting.length === 0 ? [] : [`the last value counts of ${conflicting.join(", ")}`]),
  ];
  if (reasons.length > 0) reading.remark(reasons.join("; "));
  setAttributes(attributes, reading);
}

type Attributes = Readonly<Record<string, string>>;

function setAttributes(attributes: Attributes, reading: OtelReading): void {
  const { "service.name": serviceName, ...others } = attributes;
  if (serviceName !== undefined && serviceName !== "") reading.set(SERVICE_NAME, serviceName);
  if (Object.keys(others).length === 0) return;
  const pairs = Object.entries(others).map(([key, value]) => `${encodeURIComponent(key)}=${encodeURIComponent(value)}`);
  reading.set(ATTRIBUTES, pairs.join(","));
}

/** `key=value,key=value`, percent-decoded. Undefined if any part is malformed. */
export function parseAttributes(text: string): Attributes | undefined {
  const pairs = commaSeparated(text).map(parsePair);
  return pairs.every((pair) => pair !== undefined) ? Object.fromEntries(pairs) : undefined;
}

interface Entities {
  readonly attributes: Attributes;
  /** Number of definitions that are malformed or incomplete. */
  readonly skipped: number;
  /** Keys with conflicting values. */
  readonly conflicting: readonly string[];
}

const ENTITY = /^[a-zA-Z][a-zA-Z0-9._-]*\{([^{}[\]]*)\}(?:\[([^{}[\]]*)\])?(?:@(.*))?$/;
const MAXIMUM_ENTITIES_LENGTH = 65_536;

/** `type{id=…,…}[description=…]@schema;…`. Source: specification/entities/entity-propagation.md. */
export function parseEntities(text: string): Entities {
  const attributes = new Map<string, string>();
  const conflicting = new Set<string>();
  let skipped = 0;
  for (const definition of text.slice(0, MAXIMUM_ENTITIES_LENGTH).split(";")) {
    if (definition.trim() === "") continue;
    const match = ENTITY.exec(definition.trim());
    const identifying = match?.[1] === undefined ? undefined : parseAttributes(match[1]);
    const descriptive = parseAttributes(match?.[2] ?? "");
    if (identifying === undefined || descriptive === undefined || Object.keys(identifying).length === 0) {
      skipped++;
      continue;
    }
    for (const [key, value] of Object.entries({ ...descriptive, ...identifying })) {
      if (attributes.has(key) && attributes.get(key) !== value) conflicting.add(key);
      attributes.set(key, value);
    }
  }
  return { attributes: Object.fromEntries(attributes), skipped, conflicting: [...conflicting] };
}

function listOf(text: string): readonly string[] {
  return commaSeparated(text.toLowerCase());
}

/** Makes foreign names safe to show. */
function named(names: readonly string[]): string {
  return names
    .slice(0, 5)
    .map((name) => JSON.stringify(name.slice(0, 40)))
    .join(", ");
}
