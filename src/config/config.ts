/**
 * The node's configuration: combines TOML, environment and flags into one frozen `Config`.
 *
 *   flags > OTEL_CONFIG_FILE > OTEL_* > BLIXARD_* > TOML > default
 *
 * Used by `node run` and `config check|show`. All problems are reported at once, with their positions (`ConfigError`);
 * an invalid configuration has no effect. `schema.ts` defines the keys; this file knows none of them. From here on,
 * secrets are `Secret` values.
 */
import { dirname, resolve } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { destinationsOf, type PlacedDestination } from "./destinations.ts";
import type { OtelFile } from "./otel-file/read-otel-file.ts";
import { otelVariablesSet, readOtelVariables } from "./otel-variables.ts";
import { ConfigError, formatPlace, MAXIMUM_SHOWN_PROBLEMS, shorten, type Place, type Problem } from "./problem.ts";
import { nestValues, readDocument, type ReadValue } from "./read-section.ts";
import { checkAdvice, checkRules, type RuleViolation } from "./rules.ts";
import { configSchema, flattenKeys, type Config, type ConfigKey, type KeyValues } from "./schema.ts";
import type { ConfigHost, DefaultContext } from "./schema-types.ts";
import { suggest } from "./suggest.ts";
import { pemProblem, readSubstitute, readTextFile } from "./text-files.ts";
import { parseTomlDocument } from "./toml-document.ts";
import { pemFile, readAs, type ReadContext } from "./value-kinds.ts";

export type { Config } from "./schema.ts";
export type { ConfigHost } from "./schema-types.ts";

/** Source of a value. */
export type Origin = Place | { readonly kind: "default" } | { readonly kind: "follows"; readonly path: string };

export interface ConfigSources {
  readonly file?: { readonly path: string; readonly text: string };
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Maps the path of a key to its flag as written, and to its value. */
  readonly flags?: Readonly<Record<string, { readonly flag: string; readonly text: string }>>;
  readonly host: ConfigHost;
  /** The file in OTEL_CONFIG_FILE. If present, OTEL_* variables are ignored. */
  readonly otelFile?: OtelFile | undefined;
  /** Returns the text for `${file:PATH}`, or throws an Error with the reason. Absent: not supported. */
  readonly readSubstitute?: (path: string) => string;
  /** Returns why a certificate or key file cannot be used. */
  readonly pemProblem?: (path: string) => string | undefined;
}

export interface LoadedConfig {
  readonly config: Config;
  /** Every key with its effective value and its source, in the schema's order. */
  readonly entries: readonly ConfigEntry[];
  /** Destinations from OTEL_CONFIG_FILE, for `config show`. */
  readonly fileDestinations: readonly PlacedDestination[];
  /** Values that were changed or ignored (OTEL_* variables, repeated tables). Log them once. */
  readonly warnings: readonly string[];
}

export interface ConfigEntry {
  readonly path: string;
  /** The value as TOML, with secrets redacted. Undefined: not set. */
  readonly shown: string | undefined;
  readonly origin: Origin;
}

const ALL_KEYS = flattenKeys(configSchema);
const DATA_DIRECTORY = "node.data_dir";
const METRICS_BIND = "observability.metrics.http_server.bind";
const KEYS_BY_PATH = new Map(ALL_KEYS.map((configKey) => [configKey.path, configKey]));

/** @throws ConfigError with all problems */
export function parseConfig(sources: ConfigSources): LoadedConfig {
  const problems: Problem[] = [];
  const warnings: string[] = [];
  const inFile = readFileValues(sources, problems, warnings);
  const ours: ReadonlyMap<string, ReadValue> = new Map([...inFile, ...readEnvironment(sources, problems)]);
  const values = new Map(ours);
  if (sources.otelFile === undefined) readOtelEnvironment(sources, values, warnings);
  else applyOtelFile(sources.otelFile, sources, values, { problems, warnings });
  for (const [path, value] of readFlags(sources, problems)) values.set(path, value);
  warnings.push(...otherDataDirectory(inFile.get(DATA_DIRECTORY), values.get(DATA_DIRECTORY)));
  problems.push(...unusableFiles(values, sources));
  const resolver = new DefaultResolver(values, sources.host);
  if (problems.length === 0) {
    let config = buildConfig(resolver, sources.otelFile);
    let violations = checkRules(config);
    while (withdrawOtelValues(violations, values, ours, warnings)) {
      config = buildConfig(resolver, sources.otelFile);
      violations = checkRules(config);
    }
    for (const { path, message } of violations) {
      const place = placeOf(resolver.originOf(path)) ?? {
        kind: "file",
        file: sources.file?.path ?? "defaults",
        line: 1,
        column: 1,
      };
      problems.push({ place, key: path, message });
    }
    if (problems.length === 0)
      return {
        config,
        entries: ALL_KEYS.map((key) => describeEntry(key, resolver, values)),
        fileDestinations: sources.otelFile?.destinations ?? [],
        warnings: firstOf([...warnings, ...checkAdvice(config)]),
      };
  }
  throw new ConfigError(subjectOf(sources, problems), problems);
}

/** The variable may be meant for other commands. The node would then start without its data. */
function* otherDataDirectory(inFile: ReadValue | undefined, used: ReadValue | undefined): Iterable<string> {
  if (inFile === undefined || used?.place.kind !== "environment" || used.value === inFile.value) return;
  const { variable } = used.place;
  yield `${variable} is set, so the data directory is ${String(used.value)}, not ${String(inFile.value)} as in ${formatPlace(inFile.place)}`;
}

/** Certificate and key files that cannot be read. */
function* unusableFiles(values: ReadonlyMap<string, ReadValue>, { pemProblem }: ConfigSources): Iterable<Problem> {
  for (const { path, key } of ALL_KEYS) {
    const read = key.kind === pemFile ? values.get(path) : undefined;
    const message = read === undefined ? undefined : pemProblem?.(String(read.value));
    if (read !== undefined && message !== undefined) yield { place: read.place, key: path, message };
  }
}

/** The file to fix, if there is one. */
function subjectOf({ file, otelFile }: ConfigSources, problems: readonly Problem[]): string {
  const allIn = (path: string): boolean => problems.every(({ place }) => place.kind === "file" && place.file === path);
  if (otelFile !== undefined && allIn(otelFile.path)) return otelFile.path;
  return file === undefined ? "the configuration" : file.path;
}

/** The nested object has the shape of `KeyValues`, because both are derived from the same table. */
function buildConfig(resolver: DefaultResolver, otelFile: OtelFile | undefined): Config {
  const values = nestValues(configSchema, (path) => resolver.get(path)) as KeyValues;
  const destinations = destinationsOf(values.observability, otelFile?.destinations);
  const hasDefaultMetricsBind = resolver.originOf(METRICS_BIND).kind === "default";
  return Object.freeze({ ...values, destinations, otelFile: otelFile?.path, hasDefaultMetricsBind });
}

function readFileValues(
  { file, environment, readSubstitute }: ConfigSources,
  problems: Problem[],
  warnings: string[],
): Map<string, ReadValue> {
  if (file === undefined) return new Map();
  const options = {
    file: file.path,
    baseDirectory: dirname(resolve(file.path)),
    environment,
    readSubstitute: readSubstitute ?? noSubstitutes,
    subject: "the configuration",
    problems,
    warnings,
  };
  return readDocument(parseTomlDocument(file.path, file.text), configSchema, options);
}

function noSubstitutes(): never {
  throw new Error("files are not read here");
}

function* readEnvironment(
  { environment, host }: ConfigSources,
  problems: Problem[],
): Iterable<readonly [string, ReadValue]> {
  for (const configKey of ALL_KEYS) {
    const variable =
      configKey.path === DATA_DIRECTORY && environment[configKey.variable] === undefined
        ? "BLIXARD_DATA_DIR"
        : configKey.variable;
    const text = environment[variable];
    // With the default in place of an empty data directory, the node would begin a new cluster.
    if (text === undefined || (text === "" && configKey.path !== DATA_DIRECTORY)) continue;
    const read = readText(configKey, text, { kind: "environment", variable }, host, (problem) =>
      problems.push(problem),
    );
    if (read !== undefined) yield [configKey.path, read];
  }
  const known = new Set(ALL_KEYS.map(({ variable }) => variable));
  for (const variable of Object.keys(environment)) {
    if (!/^BLIXARD_.*__/.test(variable) || known.has(variable)) continue;
    const suggestion = suggest(variable, known);
    problems.push({
      place: { kind: "environment", variable: shorten(variable) },
      message: "no key has this variable",
      ...(suggestion === undefined ? {} : { suggestion }),
    });
  }
}

/**
 * If an OpenTelemetry variable violates a rule between keys, it is ignored with a warning, and the value that it
 * replaced applies again. Returns whether there was one.
 */
function withdrawOtelValues(
  violations: readonly RuleViolation[],
  values: Map<string, ReadValue>,
  ours: ReadonlyMap<string, ReadValue>,
  warnings: string[],
): boolean {
  const warned = new Set<string>();
  for (const { path, message } of violations) {
    const place = values.get(path)?.place;
    if (place?.kind !== "environment" || !place.variable.startsWith("OTEL_")) continue;
    const previous = ours.get(path);
    if (previous === undefined) values.delete(path);
    else values.set(path, previous);
    if (!warned.has(place.variable)) warnings.push(`${place.variable} is ignored: ${path} ${message}`);
    warned.add(place.variable);
  }
  return warned.size > 0;
}

/** Adds the values of OTEL_* variables to `values`. */
function readOtelEnvironment(
  { environment, host, pemProblem }: ConfigSources,
  values: Map<string, ReadValue>,
  warnings: string[],
): void {
  const resolver = new DefaultResolver(values, host);
  readOtelVariables(environment, {
    current: resolver.get,
    warn: (message) => warnings.push(message),
    set: (path, variable, text) => {
      const configKey = keyOf(path, variable);
      const ignored = `${variable} is ignored: `;
      const warn = ({ message }: Problem): void => {
        if (!warnings.includes(`${ignored}${message}`)) warnings.push(`${ignored}${message}`);
      };
      const place = { kind: "environment", variable } as const;
      const read = readText(configKey, text, place, host, warn);
      if (read === undefined) return;
      const problem = configKey.key.kind === pemFile ? pemProblem?.(String(read.value)) : undefined;
      if (problem === undefined) values.set(path, read);
      else warn({ place, message: problem });
    },
  });
}

function keyOf(path: string, source: string): ConfigKey {
  const configKey = KEYS_BY_PATH.get(path);
  if (configKey === undefined) throw new BlixardError("INTERNAL", `${source} sets ${path}, which is not in the schema`);
  return configKey;
}

/** The file replaces exporters, processors, samplers, limits and propagators, and the resource if it has one. */
const REPLACED: readonly RegExp[] = [
  /^observability\.(tracing|metrics|logging)\.(otlp_|protocol$|headers$|basic_auth\.|timeout$|compression$|insecure$|ca_file$|client_)/,
  /^observability\.(tracing|logging)\.(batch|limits)\./,
  /^observability\.tracing\.(enabled|sampling_ratio)$/,
  /^observability\.metrics\.(export_interval|export_timeout|temporality|histogram_aggregation|exemplars)$/,
  /^observability\.context\.propagators$/,
];

const SIGNAL_SWITCHES = {
  traces: "observability.tracing.enabled",
  metrics: "observability.metrics.otlp_enabled",
  logs: "observability.logging.otlp_enabled",
} as const;

/** Replaces the keys that the file covers. */
function applyOtelFile(
  file: OtelFile,
  { environment, host }: ConfigSources,
  values: Map<string, ReadValue>,
  { problems, warnings }: { readonly problems: Problem[]; readonly warnings: string[] },
): void {
  problems.push(...file.problems);
  warnings.push(...file.warnings);
  const ignored = otelVariablesSet(environment);
  if (ignored.length > 0)
    warnings.push(
      `${file.variable} is set, so these count only where ${file.path} refers to them: ${ignored.join(", ")}`,
    );
  const replaced = [...values.keys()].filter((path) => REPLACED.some((pattern) => pattern.test(path)));
  for (const path of replaced) values.delete(path);
  if (replaced.length > 0) warnings.push(`${file.variable} is set, so these have no effect: ${replaced.join(", ")}`);
  for (const { path, text, place } of file.settings.toReversed()) {
    const warn = ({ message }: Problem): unknown =>
      warnings.push(`${formatPlace(place)}: ${path} is left as it is: ${message}`);
    const read = readText(keyOf(path, file.variable), text, place, host, warn);
    if (read !== undefined) values.set(path, read);
  }
  for (const { signal, place } of file.destinations) values.set(SIGNAL_SWITCHES[signal], { value: true, place });
  if (file.resourceAttributes !== undefined) values.set("observability.resource_attributes", file.resourceAttributes);
}

function firstOf(warnings: readonly string[]): readonly string[] {
  const rest = warnings.length - MAXIMUM_SHOWN_PROBLEMS;
  return rest <= 0 ? warnings : [...warnings.slice(0, MAXIMUM_SHOWN_PROBLEMS), `… and ${rest} more warnings`];
}

function* readFlags({ flags = {}, host }: ConfigSources, problems: Problem[]): Iterable<readonly [string, ReadValue]> {
  for (const configKey of ALL_KEYS) {
    const given = flags[configKey.path];
    if (given === undefined) continue;
    const read = readText(configKey, given.text, { kind: "flag", flag: given.flag }, host, (problem) =>
      problems.push(problem),
    );
    if (read !== undefined) yield [configKey.path, read];
  }
}

function readText(
  { path, key }: ConfigKey,
  text: string,
  place: Place,
  host: ConfigHost,
  report: (problem: Problem) => unknown,
): ReadValue | undefined {
  const fail: ReadContext["fail"] = (message, { hideText } = {}) => {
    const hidden = hideText === true || key.kind.secret;
    report({ place, key: path, message, ...(hidden ? {} : { text: `"${shorten(text)}"` }) });
  };
  const value = readAs(key.kind, text, fail, host.workingDirectory);
  return value === undefined ? undefined : { value, place };
}

/** Effective values: the configured ones, otherwise defaults, computed on demand. */
class DefaultResolver implements DefaultContext {
  readonly host: ConfigHost;
  readonly #set: ReadonlyMap<string, ReadValue>;

  constructor(set: ReadonlyMap<string, ReadValue>, host: ConfigHost) {
    this.#set = set;
    this.host = host;
  }

  readonly get = (path: string): unknown => {
    const set = this.#set.get(path);
    if (set !== undefined) return Object.freeze(set.value);
    const definition = KEYS_BY_PATH.get(path)?.key.default;
    switch (definition?.kind) {
      case "value":
        return Object.freeze(definition.value);
      case "computed":
        return Object.freeze(definition.compute(this));
      case "follows":
        return definition.when(this) ? this.get(definition.path) : definition.otherwise;
      default:
        return undefined;
    }
  };

  originOf(path: string): Origin {
    const set = this.#set.get(path);
    if (set !== undefined) return set.place;
    const definition = KEYS_BY_PATH.get(path)?.key.default;
    const follows = definition?.kind === "follows" && definition.when(this) && this.#set.has(definition.path);
    return follows ? { kind: "follows", path: definition.path } : { kind: "default" };
  }
}

function describeEntry(
  { path, key }: ConfigKey,
  resolver: DefaultResolver,
  set: ReadonlyMap<string, ReadValue>,
): ConfigEntry {
  const value = resolver.get(path);
  const origin = resolver.originOf(path);
  // A value from `${env:…}` may be secret for any key, so the original text is shown.
  const written = set.get(origin.kind === "follows" ? origin.path : path)?.written;
  const shown =
    value === undefined ? undefined : written !== undefined && !key.kind.secret ? written : key.kind.show(value);
  return { path, shown, origin };
}

function placeOf(origin: Origin): Place | undefined {
  return origin.kind === "default" || origin.kind === "follows" ? undefined : origin;
}

/**
 * Reads and parses the configuration, including the file in OTEL_CONFIG_FILE. `path` undefined: no configuration file.
 * @throws BlixardError CONFIG_UNREADABLE, ConfigError; the signal's reason
 */
export async function loadConfig(
  path: string | undefined,
  sources: Omit<ConfigSources, "file" | "otelFile" | "readSubstitute"> & { readonly signal?: AbortSignal },
): Promise<LoadedConfig> {
  const { signal, ...rest } = sources;
  const file = path === undefined ? {} : { file: { path, text: await readTomlFile(path, signal) } };
  return parseConfig({ ...rest, ...file, readSubstitute, pemProblem, otelFile: await loadOtelFile(sources) });
}

async function loadOtelFile({
  environment,
  host,
  signal,
}: Pick<ConfigSources, "environment" | "host"> & { readonly signal?: AbortSignal }): Promise<OtelFile | undefined> {
  const named = OTEL_FILE_VARIABLES.find((variable) => (environment[variable]?.trim() ?? "") !== "");
  if (named === undefined) return undefined;
  const path = resolve(host.workingDirectory, environment[named]?.trim() ?? "");
  const [text, { readOtelFile }] = await Promise.all([
    readTextFile(path, { expected: "OpenTelemetry's declarative configuration, in YAML", signal }),
    // Loaded lazily, because few configurations need YAML.
    import("./otel-file/read-otel-file.ts"),
  ]);
  return readOtelFile({ path, variable: named, text, environment, readSubstitute });
}

const OTEL_FILE_VARIABLES = ["OTEL_CONFIG_FILE", "OTEL_EXPERIMENTAL_CONFIG_FILE"];

/** Reads a file of at most 1 MiB. @throws BlixardError CONFIG_UNREADABLE */
export function readTomlFile(path: string, signal?: AbortSignal): Promise<string> {
  return readTextFile(path, { expected: "a TOML file", signal });
}
