/**
 * Generates the descriptors of all signals as TypeScript constants. They import only the attributes; src/telemetry
 * checks that they have the types of the telemetry port.
 */
import { prometheusMetricName } from "../../src/telemetry/exposition/prometheus-names.ts";
import type { GeneratedFiles } from "./output.ts";
import type { AttributeReference, Registry, RegistryAttribute } from "./registry.ts";

const folder = "src/gen/telemetry";
/** For metrics of VMs: 1,000 VMs with 50 series each, such as disks, interfaces and directions. */
const PER_VM_SERIES_LIMIT = 50_000;
const preamble = "// Generated from telemetry/registry by scripts/generate.ts. Do not edit.\n";
const imports = 'import { attributes } from "./attributes.ts";\n';

/** A value that is TypeScript already. */
class Code {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

export function generateRegistryCode(registry: Registry): GeneratedFiles {
  const attributes = new Map(registry.attributes.map((attribute) => [attribute.name, attribute]));
  const metrics = registry.metrics.map((metric) =>
    declare(metric.name.replace(/^blixard\./, ""), metric.brief, {
      name: metric.name,
      prometheusName: prometheusMetricName(metric),
      instrument: metric.instrument,
      unit: metric.unit,
      valueType: metric.valueType,
      brief: metric.brief,
      attributes: describe(metric.attributes, attributes),
      seriesLimit: metric.perVm ? PER_VM_SERIES_LIMIT : undefined,
      buckets: metric.buckets,
    }),
  );
  const spans = registry.spans.map((span) =>
    declare(span.name, span.brief, {
      name: span.name,
      kind: span.kind,
      brief: span.brief,
      attributes: describe(span.attributes, attributes),
    }),
  );
  const events = registry.events.map((event) =>
    declare(event.name.replace(/^blixard\./, ""), event.brief, {
      name: event.name,
      severity: event.severity,
      brief: event.brief,
      attributes: describe(event.attributes, attributes),
    }),
  );
  return new Map([
    [`${folder}/attributes.ts`, attributesModule(registry.attributes)],
    [`${folder}/metrics.ts`, `${preamble}${imports}\n${metrics.join("\n")}`],
    [`${folder}/spans.ts`, `${preamble}${imports}\n${spans.join("\n")}`],
    [`${folder}/events.ts`, `${preamble}${imports}\n${events.join("\n")}`],
  ]);
}

/** `vm.operation.duration` -> `vmOperationDuration`. */
export function exportName(name: string): string {
  return name.replaceAll(/[._]([a-z0-9])/g, (_, letter: string) => letter.toUpperCase());
}

function attributesModule(attributes: readonly RegistryAttribute[]): string {
  const entries = attributes.map(({ name, type, template, values, brief }) => [
    name,
    row({ type, brief, values, template: template || undefined }),
  ]);
  return (
    `${preamble}\n/** Every attribute that Blixard may put on a signal, by its name. */\n` +
    `export const attributes = ${block(Object.fromEntries(entries), "")} as const;\n`
  );
}

function describe(references: readonly AttributeReference[], attributes: ReadonlyMap<string, RegistryAttribute>): Code {
  const rows = references.map(({ name, requirement }) => {
    const attribute = attributes.get(name);
    if (attribute === undefined) throw new Error(`attribute ${name} is not declared`);
    const values = attribute.values && new Code(`attributes["${name}"].values`);
    return [name, row({ type: attribute.type, requirement, values })];
  });
  return new Code(block(Object.fromEntries(rows), "  "));
}

function declare(name: string, brief: string, value: object): string {
  return `/** ${brief.replaceAll("*/", "* /")} */\nexport const ${exportName(name)} = ${block(value, "")} as const;\n`;
}

/** An object with a line for each property. */
function block(value: object, indent: string): string {
  const lines = propertiesOf(value).map((property) => `${indent}  ${property},\n`);
  return lines.length === 0 ? "{}" : `{\n${lines.join("")}${indent}}`;
}

/** An object in one line. */
function row(value: object): Code {
  return new Code(`{ ${propertiesOf(value).join(", ")} }`);
}

/** Without those that are undefined. */
function propertiesOf(value: object): string[] {
  return Object.entries(value).flatMap(([key, each]: [string, unknown]) =>
    each === undefined
      ? []
      : `${/^\w+$/.test(key) ? key : `"${key}"`}: ${each instanceof Code ? each.text : JSON.stringify(each)}`,
  );
}
