/** The families of the page, with their names and types in Prometheus. The registry makes sure that names differ. Pure. */
import type { SpanAttributes, SpanScope } from "#model/telemetry/recorded-span.ts";
import { type Exemplar, hasValue, type MetricFamily, type Series, type SeriesAttribute } from "../metrics/snapshot.ts";
import type { MetricDescriptor } from "../port.ts";
import { escapeName, type EscapingScheme, prometheusLabelName, prometheusUnit } from "./prometheus-names.ts";

export type PageFormat = "openmetrics" | "prometheus_text" | "prometheus_protobuf";

export interface PageOptions {
  readonly format: PageFormat;
  readonly escaping?: EscapingScheme | undefined;
  /** Shown once, as `target_info`. */
  readonly resource: SpanAttributes;
  /** If set, every series has labels with this scope. Never changes for an engine. */
  readonly scopeLabels?: SpanScope | undefined;
  /**
   * Write `_created` samples (OpenMetrics only), which add one series per counter and histogram. Default false.
   * Protobuf always contains the time, because it needs no extra series there.
   */
  readonly created?: boolean | undefined;
  /** Default 64 KiB. */
  readonly chunkBytes?: number | undefined;
}

export type PageType = "counter" | "gauge" | "histogram" | "info" | "stateset";

export interface PageFamily {
  /** Translated and escaped name, with `_total` for counters and `_info` for infos, without suffixes of histograms. */
  readonly name: string;
  readonly type: PageType;
  readonly help: string;
  /** A family has a unit only if its name ends with it. */
  readonly unit: string | undefined;
  /** Returns the series that exist now and have a value, in the order of writing. */
  series(): Iterable<Series>;
  labelsOf(series: Series): (readonly [name: string, value: string])[];
}

export function toPageFamily(family: MetricFamily, { escaping, scopeLabels }: Partial<PageOptions>): PageFamily {
  const { descriptor } = family;
  const type = descriptor.instrument === "updowncounter" ? "gauge" : descriptor.instrument;
  const scope = scopeLabels === undefined ? [] : scopeAttributesOf(scopeLabels);
  const labelNames = new Map<string, string>();
  const translate = (key: string): string => escapeName(prometheusLabelName(key), escaping);
  return {
    name: escapeName(descriptor.prometheusName, escaping),
    type,
    help: descriptor.brief,
    unit: unitOf(descriptor, type),
    series: () => seriesOf(family),
    labelsOf: ({ attributes }) =>
      [...attributes, ...scope].map(([key, value]) => [labelNames.getOrInsertComputed(key, translate), String(value)]),
  };
}

function* seriesOf(family: MetricFamily): Generator<Series, void, void> {
  // Iterate over a copy: series can be added or removed while the page waits for its reader.
  const copy = family.descriptor.instrument === "stateset" ? groupedByEntity(family) : family.series.slice();
  for (const series of copy) if (!series.removed && hasValue(series)) yield series;
}

/** Source: OpenTelemetry "Prometheus and OpenMetrics Compatibility", "Instrumentation Scope". */
function scopeAttributesOf({ name, version, schemaUrl }: SpanScope): SeriesAttribute[] {
  const attributes: SeriesAttribute[] = [["otel_scope_name", name]];
  if (version !== undefined) attributes.push(["otel_scope_version", version]);
  if (schemaUrl !== undefined) attributes.push(["otel_scope_schema_url", schemaUrl]);
  return attributes;
}

/** OpenMetrics name of a counter's or info's family, without its suffix. */
export function baseName(name: string, type: PageType): string {
  if (type === "counter") return name.replace(/_total$/, "");
  return type === "info" ? name.replace(/_info$/, "") : name;
}

function unitOf(descriptor: MetricDescriptor, type: PageType): string | undefined {
  const unit = prometheusUnit(descriptor);
  return unit !== undefined && baseName(descriptor.prometheusName, type).endsWith(`_${unit}`) ? unit : undefined;
}

/** Source: OpenMetrics 1.0, "Exemplars": the value must lie inside its bucket. */
export function isInside({ value }: Exemplar, bounds: readonly number[], bucket: number): boolean {
  return value > (bounds[bucket - 1] ?? -Infinity) && value <= (bounds[bucket] ?? Infinity);
}

/** The states of one object must be consecutive. Source: OpenMetrics 1.0, "StateSet". */
function groupedByEntity({ descriptor, series }: MetricFamily): Series[] {
  const identity = ({ attributes }: Series): string =>
    JSON.stringify(attributes.filter(([key]) => key !== descriptor.name));
  return [...Map.groupBy(series, identity).values()].flat();
}
