/**
 * Reads the file in `OTEL_CONFIG_FILE` (OpenTelemetry's declarative configuration) and converts it to our keys and
 * destinations.
 *
 * It replaces exporters, processors, samplers, limits, propagators and, if present, the resource. Settings without
 * effect cause a warning with line and column; wrong types are problems. Source:
 * open-telemetry/opentelemetry-configuration, schema 1.1.
 */
import { dirname, resolve } from "node:path";
import type { PlacedDestination } from "../destinations.ts";
import type { Place, Problem } from "../problem.ts";
import type { ReadValue } from "../read-section.ts";
import type { Position } from "../toml-document.ts";
import { type Located, NodeReader, type Report } from "./node-reader.ts";
import {
  type FileContext,
  readCommonLimits,
  readLoggerProvider,
  readMeterProvider,
  readTracerProvider,
} from "./providers.ts";
import type { YamlNode } from "../yaml-documents.ts";
import { parseYaml } from "./yaml-tree.ts";
import { parseAttributes, PROPAGATORS } from "../otel-conversions.ts";
import type { AttributeValue } from "../value-kinds.ts";

export interface OtelFileSource {
  readonly path: string;
  /** The variable that contains the path. */
  readonly variable: string;
  readonly text: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Returns the text for `${file:PATH}`, or throws an Error with the reason. */
  readonly readSubstitute: (path: string) => string;
}

export interface OtelSetting {
  readonly path: string;
  /** The value as text for the key's kind. */
  readonly text: string;
  readonly place: Place;
}

export interface OtelFile {
  readonly variable: string;
  readonly path: string;
  /** If a key is set several times, the first value counts. */
  readonly settings: readonly OtelSetting[];
  /** Value of `observability.resource_attributes`, if the file contains a resource. */
  readonly resourceAttributes: ReadValue | undefined;
  readonly destinations: readonly PlacedDestination[];
  readonly problems: readonly Problem[];
  readonly warnings: readonly string[];
}

/** Never throws because of the text's content. */
export function readOtelFile(source: OtelFileSource): OtelFile {
  const { path, variable } = source;
  const place = ({ line, column }: Position): Place => ({ kind: "file", file: path, line, column, variable });
  const report: Report = { place, problems: [], warnings: [] };
  const settings: OtelSetting[] = [];
  const destinations: PlacedDestination[] = [];
  let resourceAttributes: ReadValue | undefined;
  const context: FileContext = {
    file: path,
    environment: source.environment,
    set: (key, text, at) => void settings.push({ path: key, text, place: place(at) }),
    send: (signal, { value, at }) => void destinations.push({ signal, destination: value, place: place(at) }),
    setResource: (value, at) => void (resourceAttributes = { value, place: place(at) }),
  };
  if (variable !== "OTEL_CONFIG_FILE") report.warnings.push(`${variable} is deprecated: use OTEL_CONFIG_FILE`);
  const substitute = (name: string): string => source.readSubstitute(resolve(dirname(path), name));
  const tree = parseYaml({ ...source, place, readSubstitute: substitute }, report.problems);
  if (tree?.kind === "map") readRoot(new NodeReader(tree, "", report), context);
  else if (report.problems.length === 0)
    report.problems.push({ place: place({ line: 1, column: 1 }), message: "expected a map with file_format" });
  const { problems, warnings } = report;
  return { variable, path, settings, resourceAttributes, destinations, problems, warnings };
}

function readRoot(root: NodeReader, context: FileContext): void {
  if (!readFormat(root)) return;
  const disabled = root.boolean("disabled");
  if (disabled?.value === true) context.set("observability.enabled", "false", disabled.at);
  const level = root.choice("log_level", SEVERITIES);
  if (level !== undefined) context.set("observability.logging.level", levelOf(level), level.at);
  const resource = root.map("resource");
  if (resource !== undefined) readResource(resource, context);
  readPropagator(root.map("propagator"), root.at, context);
  const tracer = root.map("tracer_provider");
  const meter = root.map("meter_provider");
  const logger = root.map("logger_provider");
  // Limits of single signals come first, because the first value of a key counts.
  if (tracer !== undefined) readTracerProvider(tracer, context);
  if (meter !== undefined) readMeterProvider(meter, context);
  if (logger !== undefined) readLoggerProvider(logger, context);
  readCommonLimits(root, context);
  readInstrumentation(root);
  root.unsupported("distribution", "Blixard has no settings there");
  root.end();
}

const SUPPORTED_MINOR = 1;

function readFormat(root: NodeReader): boolean {
  const format = root.string("file_format");
  const match = /^(\d+)\.(\d+)(-[\w.]+)?$/.exec(format?.value ?? "");
  const [, major, minor] = match ?? [];
  if (format === undefined) {
    if (root.node("file_format") === undefined) root.fail(root.at, 'file_format is missing: expected "1.1", in quotes');
    return false;
  }
  if (major !== "1") {
    root.fail(
      format.at,
      'file_format: Blixard reads the 1.x line, such as "1.1"; versions before 1.0 differ in their keys',
    );
    return false;
  }
  if (Number(minor) > SUPPORTED_MINOR)
    root.warn(format.at, `file_format is newer than 1.${SUPPORTED_MINOR}: what came after it has no effect`);
  return true;
}

const LEVELS = ["trace", "debug", "info", "warn", "error", "fatal"] as const;
const SEVERITIES: readonly string[] = LEVELS.flatMap((level) => [level, `${level}2`, `${level}3`, `${level}4`]);

function levelOf({ value }: Located<string>): string {
  const level = value.replace(/\d$/, "");
  if (level === "trace") return "debug";
  return level === "fatal" ? "error" : level;
}

/** Instrumentation is not configurable. Requests for the stable conventions are always fulfilled. */
function readInstrumentation(root: NodeReader): void {
  const instrumentation = root.map("instrumentation/development");
  const general = instrumentation?.map("general");
  general?.ignore("stability_opt_in_list");
  general?.end();
  instrumentation?.end();
}

// --- Converts `resource` and `propagator` of a declarative configuration.

/** Entries of `attributes` override those of `attributes_list`. `service.name` has its own key. */
function readResource(resource: NodeReader, context: FileContext): void {
  const list = resource.string("attributes_list");
  const listed = list === undefined ? {} : parseAttributes(list.value);
  if (listed === undefined)
    resource.warn(
      list?.at ?? resource.at,
      "resource.attributes_list is ignored: expected key=value,key=value, percent-encoded",
    );
  const single = resource.maps("attributes").flatMap((attribute) => {
    const name = attribute.string("name");
    const value = readAttribute(attribute);
    attribute.end();
    return name === undefined || value === undefined ? [] : [[name.value, value] as const];
  });
  const { "service.name": serviceName, ...others }: Record<string, AttributeValue> = {
    ...listed,
    ...Object.fromEntries(single),
  };
  if (serviceName !== undefined) context.set("observability.tracing.service_name", String(serviceName), resource.at);
  context.setResource(Object.freeze(others), resource.at);
  const detection = resource.map("detection/development");
  if (detection !== undefined) readDetection(detection, context);
  resource.unsupported("schema_url", "the resource has the schema of its own conventions");
  resource.end();
}

const TYPES = ["string", "bool", "int", "double", "string_array", "bool_array", "int_array", "double_array"] as const;
type AttributeType = (typeof TYPES)[number];

/** Null: the entry is ignored. */
function readAttribute(attribute: NodeReader): AttributeValue | undefined {
  const type = attribute.choice("type", TYPES)?.value ?? "string";
  const node = attribute.node("value");
  if (node === undefined) return undefined;
  const value = valueOf(node, type);
  return value ?? attribute.fail(node.at, `value: expected ${type.replace("_", " ")}`);
}

function valueOf(node: YamlNode, type: AttributeType): AttributeValue | undefined {
  if (!type.endsWith("_array")) return scalarOf(node, type);
  if (node.kind !== "list") return undefined;
  const items = node.items.map((item) => scalarOf(item, type.replace("_array", "")));
  if (items.every((item) => typeof item === "string")) return items;
  if (items.every((item) => typeof item === "number")) return items;
  return items.every((item) => typeof item === "boolean") ? items : undefined;
}

const SCALAR_KINDS: Readonly<Record<string, readonly YamlNode["kind"][]>> = {
  bool: ["boolean"],
  int: ["integer"],
  double: ["integer", "float"],
};

function scalarOf(node: YamlNode, type: string): string | number | boolean | undefined {
  if (!("value" in node)) return undefined;
  if (type === "string") return String(node.value);
  return SCALAR_KINDS[type]?.includes(node.kind) ? node.value : undefined;
}

/**
 * The node's detectors always run, without network requests. `service` provides the name from OTEL_SERVICE_NAME if the
 * attributes have none.
 */
function readDetection(detection: NodeReader, context: FileContext): void {
  for (const detector of detection.maps("detectors")) {
    const [name] = detector.names;
    const serviceName = name === "service" ? (context.environment["OTEL_SERVICE_NAME"]?.trim() ?? "") : "";
    if (serviceName !== "") context.set("observability.tracing.service_name", serviceName, detector.at);
    if (name === undefined || !["container", "host", "process", "service"].includes(name))
      detector.warn(detector.at, `${detector.path} has no effect: use container, host, process or service`);
  }
  detection.unsupported("attributes", "all attributes of the detectors are kept");
  detection.end();
}

/** An empty list disables propagation. */
function readPropagator(propagator: NodeReader | undefined, at: Position, context: FileContext): void {
  const path = "observability.context.propagators";
  if (propagator === undefined) {
    context.set(path, "", at);
    return;
  }
  const list = propagator.string("composite_list");
  const names = [
    ...propagator.maps("composite").flatMap((entry) => entry.variant()?.name ?? []),
    ...(list?.value.split(",").map((name) => name.trim()) ?? []),
  ].filter((name) => name !== "" && name !== "none");
  for (const name of new Set(names.filter((candidate) => !PROPAGATORS.includes(candidate))))
    propagator.warn(
      propagator.at,
      `propagator ${JSON.stringify(name.slice(0, 40))} has no effect: use ${PROPAGATORS.join(", ")}`,
    );
  context.set(path, [...new Set(names)].filter((name) => PROPAGATORS.includes(name)).join(","), propagator.at);
  propagator.end();
}
