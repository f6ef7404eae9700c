/**
 * Builds PromQL from the generated metrics, so unknown metrics, labels and label values do not compile. Every selector
 * contains the nodes that are selected in the dashboard, and the projects if the metric has one.
 *
 * Prometheus stores a histogram with classic buckets, as a native histogram, or both. So queries are `classic or native`.
 */
import type { attributes } from "../../src/gen/telemetry/attributes.ts";
import { nodeBuildInfo } from "../../src/gen/telemetry/metrics.ts";
import { prometheusLabelName } from "../../src/telemetry/exposition/prometheus-names.ts";

export interface Metric {
  readonly prometheusName: string;
  readonly instrument: string;
  readonly attributes: Readonly<Record<string, object>>;
}

type ValueOf<Attribute> = Attribute extends { readonly values: readonly (infer Value extends string)[] }
  ? Value
  : string;
type Match<Value> = Value | readonly Value[] | { readonly not: Value | "" } | `$${string}`;
export type Matchers<M extends Metric> = {
  readonly [Name in keyof M["attributes"]]?: Match<ValueOf<M["attributes"][Name]>>;
};
/** Name of an attribute in the registry, or a label that Prometheus adds. */
export type Label = keyof typeof attributes | "job" | "instance" | "le";

/** For metrics with `error.type`: only failures. */
export const failed = { "error.type": { not: "" } } as const;
/** Excludes guests without an agent. Their start only lasts until the hypervisor runs. */
export const readyByGuest = { "blixard.vm.readiness": { not: "hypervisor" } } as const;
/** Grafana's variable for a range of at least four scrapes. */
const WINDOW = "$__rate_interval";
const CHOSEN_NODES = 'job=~"$job", instance=~"$instance"';

export function labelName(label: Label): string {
  return prometheusLabelName(label);
}

/** Formats a label for a legend: `{{blixard_vm_state}}`. */
export function legend(...labels: readonly Label[]): string {
  return labels.map((label) => `{{${labelName(label)}}}`).join(" ");
}

export function select<M extends Metric>(metric: M, matchers: Matchers<M> = {}): string {
  return `${metric.prometheusName}${selection(withProject(metric, matchers))}`;
}

/** Rate per second. For a histogram, this is the rate of its count, as `classic or native`, and must be aggregated. */
export function rate<M extends Metric>(metric: M, matchers: Matchers<M> = {}): string {
  return over("rate", metric, matchers);
}

/** Increase. For a histogram, this is the increase of its count. */
export function increase<M extends Metric>(metric: M, matchers: Matchers<M> = {}, window = WINDOW): string {
  return over("increase", metric, matchers, window);
}

/** For a counter whose label values are not known in advance. Its series begin at 1, which `increase` would miss. */
export function increaseFromZero<M extends Metric>(metric: M, matchers: Matchers<M>): string {
  const now = select(metric, matchers);
  return `(${now} unless ${now} offset ${WINDOW}) or ${increase(metric, matchers)}`;
}

function over(reader: "rate" | "increase", metric: Metric, matchers: object, window = WINDOW): string {
  const { prometheusName, instrument } = metric;
  const range = `${selection(withProject(metric, matchers))}[${window}]`;
  return instrument === "histogram"
    ? `${reader}(${prometheusName}_count${range}) or histogram_count(${reader}(${prometheusName}${range}))`
    : `${reader}(${prometheusName}${range})`;
}

/** Sum of a histogram's measurements per second. For durations, this is the average number of concurrent operations. */
export function rateOfSum<M extends Metric>({ prometheusName }: M, matchers: Matchers<M> = {}): string {
  const range = `${selection(matchers)}[${WINDOW}]`;
  return `rate(${prometheusName}_sum${range}) or histogram_sum(rate(${prometheusName}${range}))`;
}

export function quantile<M extends Metric>(
  q: number,
  { prometheusName }: M,
  by: readonly Label[] = [],
  matchers: Matchers<M> = {},
): string {
  const range = `${selection(matchers)}[${WINDOW}]`;
  const classic = `histogram_quantile(${q}, ${sum(["le", ...by], `rate(${prometheusName}_bucket${range})`)})`;
  return `${classic} or histogram_quantile(${q}, ${sum(by, `rate(${prometheusName}${range})`)})`;
}

/** Buckets of a histogram, for a heatmap. */
export function buckets<M extends Metric>({ prometheusName }: M, matchers: Matchers<M> = {}): string {
  const range = `${selection(matchers)}[${WINDOW}]`;
  const classic = sum(["le"], `increase(${prometheusName}_bucket${range})`);
  return `${classic} or on () ${sum([], `increase(${prometheusName}${range})`)}`;
}

export function sum(by: readonly Label[], of: string): string {
  return aggregate("sum", by, of);
}

export function max(by: readonly Label[], of: string): string {
  return aggregate("max", by, of);
}

export function topk(k: number, of: string): string {
  return `topk(${k}, ${of})`;
}

function aggregate(operator: string, by: readonly Label[], of: string): string {
  const grouping = by.length === 0 ? " " : ` by (${by.map(labelName).join(", ")}) `;
  return `${operator}${grouping}(${of})`;
}

/** Share of failed calls or operations. 0 if there were some and none failed. */
export function failureRatio<M extends Metric & { readonly attributes: { readonly "error.type": object } }>(
  metric: M,
  by: readonly Label[] = [],
  matchers: Matchers<M> = {},
): string {
  const all = sum(by, rate(metric, matchers));
  const failures = sum(by, rate(metric, { ...matchers, ...failed }));
  return `(${failures} or 0 * ${all}) / ${all}`;
}

/** One series with the value 1 for each node, with the node's name as a label. */
const names = `group by (job, instance, ${labelName("blixard.node.id")}) (${select(nodeBuildInfo)})`;

/** Adds the node's name, `blixard_node_id`, to series with `job` and `instance`. */
export function named(expression: string): string {
  return `${expression} * on (job, instance) group_left (${labelName("blixard.node.id")}) ${names}`;
}

/**
 * Reads a histogram that comes with the resource of a guest. Its `job` and `instance` are not those of a node, so
 * `target_info` selects the nodes and projects.
 * @param period gives totals instead of rates
 */
export function inGuests({ prometheusName: name }: Metric, matchers: object = {}, period?: "$__range") {
  const own = Object.entries(matchers).map(([label, match]: [string, unknown]) => matcher(label, match));
  const chosen = { "blixard.vm.id": { not: "" }, "blixard.project.name": "$project", "blixard.node.id": "$node" };
  const targets = `target_info{${Object.entries(chosen)
    .map(([label, match]) => matcher(label, match))
    .join(", ")}}`;
  const range = `[${period ?? WINDOW}]`;
  const read = (suffix: string): string =>
    `${period ? "increase" : "rate"}(${name}${suffix}${own.length === 0 ? "" : `{${own.join(", ")}}`}${range})`;
  // A guest that has ended during the period has no `target_info` now.
  const filtered = (series: string): string => `${series} and on (job, instance) last_over_time(${targets}${range})`;
  const total = (part: "count" | "sum") => (by: readonly Label[]) =>
    sum(by, filtered(`(${read(`_${part}`)} or histogram_${part}(${read("")}))`));
  return {
    count: total("count"),
    seconds: total("sum"),
    quantile: (q: number, by: readonly Label[]): string =>
      `histogram_quantile(${q}, ${sum(["le", ...by], filtered(read("_bucket")))}) or histogram_quantile(${q}, ${sum(by, filtered(read("")))})`,
  };
}

function withProject(metric: Metric, matchers: object): object {
  return "blixard.project.name" in metric.attributes ? { "blixard.project.name": "$project", ...matchers } : matchers;
}

function selection(matchers: object): string {
  const own = Object.entries(matchers).map(([name, match]: [string, unknown]) => matcher(name, match));
  return `{${[CHOSEN_NODES, ...own].join(", ")}}`;
}

function matcher(name: string, match: unknown): string {
  const label = prometheusLabelName(name);
  if (Array.isArray(match)) return `${label}=~"${match.join("|")}"`;
  if (typeof match === "object" && match !== null && "not" in match) return `${label}!="${String(match.not)}"`;
  const value = String(match);
  return `${label}${value.startsWith("$") ? "=~" : "="}"${value}"`;
}
