/**
 * Translates OpenTelemetry names to Prometheus names. Source: OpenTelemetry specification, "Prometheus and OpenMetrics
 * Compatibility". Escaping schemes are applied afterwards.
 */

import type { MetricDescriptor } from "../port.ts";

/** The properties of a metric that determine its name. */
export interface NamedMetric {
  readonly name: string;
  readonly unit: string;
  readonly instrument: MetricDescriptor["instrument"];
}

/** The registry allows only these units, `1` and `{thing}`. Some can be per second. */
const unitWords: Readonly<Record<string, string>> = { s: "seconds", By: "bytes", Hz: "hertz" };

/** Word for the unit in the name. Undefined if there is none (`{thing}`, `1` unless a gauge, infos, state sets). */
export function prometheusUnit(metric: NamedMetric): string | undefined {
  if (metric.instrument === "info" || metric.instrument === "stateset") return undefined;
  const unit = metric.unit.replaceAll(/\{[^}]*\}/g, "").trim();
  if (unit === "1") return metric.instrument === "gauge" ? "ratio" : undefined;
  const [whole = "", per] = unit.split("/");
  const wholeWord = whole === "" ? "" : sanitize(unitWords[whole] ?? whole);
  const perWord = per === "s" ? "per_second" : "";
  const word = [wholeWord, perWord].filter((part) => part !== "").join("_");
  return word === "" ? undefined : word;
}

/** Name of the metric on the page, with `_total` for counters and `_info` for infos, without suffixes of histograms. */
export function prometheusMetricName(metric: NamedMetric): string {
  let name = sanitize(metric.name);
  if (metric.instrument === "counter") name = name.replace(/_total$/, "");
  const unit = prometheusUnit(metric);
  if (unit !== undefined && name !== unit && !name.endsWith(`_${unit}`)) name = `${name}_${unit}`;
  if (metric.instrument === "counter") name = `${name}_total`;
  if (metric.instrument === "info") name = `${name.replace(/_info$/, "")}_info`;
  return /^[0-9]/.test(name) ? `_${name}` : name;
}

/** Label name of an attribute. Unlike metric names, labels must not contain colons. */
export function prometheusLabelName(key: string): string {
  const name = sanitize(key.replaceAll(":", "_"));
  return /^[0-9]/.test(name) ? `key_${name}` : name;
}

/** Third-party names are not checked, and a single empty name would make the page unreadable. */
function sanitize(name: string): string {
  if (name === "") return "_";
  return name.replaceAll(/[^a-zA-Z0-9_:]/g, "_").replaceAll(/_{2,}/g, "_");
}

/**
 * Prometheus's escaping schemes, for scrapers that do not support every character in names. Source: Prometheus
 * "Escaping schemes". They are applied to translated names, which contain only legacy characters, so only `dots`
 * changes them (it doubles underscores).
 */
export type EscapingScheme = "allow-utf-8" | "underscores" | "dots" | "values";

export function escapeName(name: string, scheme: EscapingScheme | undefined): string {
  return scheme === "dots" ? name.replaceAll("_", "__") : name;
}
