/**
 * Checks the names in the registry before code is generated. Findings have Weaver's ID if it has one for the case,
 * otherwise ours. Names of OpenTelemetry are accepted as they are, unless they collide with others.
 */
import { prometheusLabelName, prometheusMetricName } from "../../src/telemetry/exposition/prometheus-names.ts";
import type { Finding } from "./finding.ts";
import type { Registry, RegistryMetric } from "./registry.ts";
import { checkAgainstUpstream } from "./upstream-check.ts";
import type { UpstreamTable } from "./upstream.ts";

type Report = (id: string, subject: { readonly name: string; readonly file: string }, message: string) => void;

const subsystems = [
  "raft",
  "vm",
  "grpc",
  "peer",
  "node",
  "store",
  "image",
  "network",
  "edge",
  "project",
  "group",
  "backup",
  "volume",
  "certificate",
  "notifier",
  "scheduler",
  "job",
  "telemetry",
];
const NAME = /^[a-z][a-z0-9]*(_[a-z0-9]+)*(\.[a-z][a-z0-9]*(_[a-z0-9]+)*)+$/;
const SPAN_NAME = /^[a-z][a-z0-9_]*(\.[a-z][a-z0-9_]*)*$/;
const UNIT = /^(1|s|By|Hz|By\/s|\{[a-z][a-z_]*\}|\{[a-z][a-z_]*\}\/s)$/;
const unitParts = new Set([
  "total",
  "seconds",
  "second",
  "ms",
  "milliseconds",
  "bytes",
  "byte",
  "ratio",
  "percent",
  "s",
  "by",
]);
const STATE_PART = /^((is|has)_.*|state|usable|reachable|schedulable|connected|enabled|term|index|count|size)$/;
const reservedSuffixes = ["_total", "_created", "_bucket", "_sum", "_info"];

/** Violations, in the order of the registry. If there are none, code can be generated. */
export function checkRegistry(registry: Registry, upstream: UpstreamTable): Finding[] {
  return [...checkNamingRules(registry), ...checkAgainstUpstream(registry, upstream)];
}

function checkNamingRules(registry: Registry): Finding[] {
  const findings: Finding[] = [];
  const report: Report = (id, { name, file }, message) =>
    findings.push({ id, level: "violation", subject: name, message, file });
  const signals = [...registry.metrics, ...registry.spans, ...registry.events, ...registry.entities];

  for (const kind of [registry.attributes, registry.metrics, registry.events]) {
    checkNames(kind, report);
    checkNamespaces(kind, report);
  }
  for (const kind of [registry.attributes, registry.metrics, registry.spans, registry.events])
    checkDuplicates(kind, report);
  for (const span of registry.spans) {
    if (!SPAN_NAME.test(span.name))
      report("invalid_format", span, "a span's name must have lower case letters, with dots between parts");
  }
  for (const attribute of registry.attributes) {
    if (attribute.type === "string" && attribute.values === undefined && !attribute.hasExamples) {
      report("missing_examples", attribute, "an attribute of type string needs examples");
    }
  }
  const known = new Set(registry.attributes.map((attribute) => attribute.name));
  for (const signal of signals) {
    const seen = new Set<string>();
    for (const { name } of signal.attributes) {
      if (!known.has(name)) report("missing_attribute", signal, `attribute ${name} is not declared`);
      if (seen.has(name)) report("duplicate_attribute", signal, `attribute ${name} is listed twice`);
      seen.add(name);
    }
  }
  const perVm = new Set(registry.attributes.filter((attribute) => attribute.perVm).map((attribute) => attribute.name));
  const closed = new Set(registry.attributes.filter(({ values }) => values !== undefined).map(({ name }) => name));
  for (const metric of registry.metrics) {
    checkMetric(metric, perVm, report);
    if (metric.instrument === "stateset") checkStateset(metric, closed, report);
    if (metric.instrument === "info") checkInfo(metric, report);
  }
  checkPrometheusNames(registry.metrics, report);
  return findings;
}

type Named = readonly { readonly name: string; readonly file: string }[];

function checkNames(named: Named, report: Report): void {
  for (const subject of named) {
    const isOwn = subject.file.startsWith("blixard/");
    if (isOwn && !subject.name.includes(".")) {
      report("missing_namespace", subject, "a name must begin with a namespace");
      continue;
    }
    // Names of OpenTelemetry are checked against its own table instead.
    if (isOwn && !NAME.test(subject.name)) {
      report(
        "invalid_format",
        subject,
        "a name must have lower case letters, dots between namespaces, and snake_case inside a part",
      );
      continue;
    }
    if (subject.name.startsWith("blixard.") !== isOwn) {
      report(
        "missing_namespace",
        subject,
        "names that begin with `blixard.` belong in blixard/, names of OpenTelemetry in opentelemetry/",
      );
    }
  }
}

/** Finds names that are also the namespace of another name. Queries and documents cannot contain both. */
function checkNamespaces(named: Named, report: Report): void {
  const names = new Set(named.map(({ name }) => name));
  for (const subject of named) {
    const parts = subject.name.split(".");
    for (let length = 1; length < parts.length; length++) {
      const namespace = parts.slice(0, length).join(".");
      if (names.has(namespace))
        report("illegal_namespace", subject, `${namespace} is already a name, so it cannot also be a namespace`);
    }
  }
}

function checkDuplicates(named: Named, report: Report): void {
  const seen = new Map<string, string>();
  for (const subject of named) {
    const other = seen.get(subject.name);
    if (other !== undefined) report("duplicate_definition", subject, `also declared in ${other}`);
    seen.set(subject.name, subject.file);
  }
}

function checkMetric(metric: RegistryMetric, perVm: ReadonlySet<string>, report: Report): void {
  checkBuckets(metric, report);
  const vmAttributes = metric.attributes.filter(({ name }) => perVm.has(name)).map(({ name }) => name);
  // A histogram for every VM would multiply the page. Only VMs that get requests have this one, and the edge limits it.
  const isTooLarge = metric.instrument === "histogram" && metric.name !== "http.server.request.duration";
  if (vmAttributes.length > 0 && (!metric.perVm || isTooLarge)) {
    report(
      "per_vm_attribute",
      metric,
      `${vmAttributes.join(", ")}: a metric with these attributes needs \`annotations: { blixard: { per_vm: true } }\`, and cannot be a histogram`,
    );
  }
  if (!UNIT.test(metric.unit))
    report(
      "invalid_unit",
      metric,
      `unit ${metric.unit} is not one of s, By, 1, Hz, {thing}, or one of these per second`,
    );
  if (!metric.name.startsWith("blixard.")) return;

  const parts = metric.name.split(".");
  const last = parts.at(-1) ?? "";
  if (!subsystems.includes(parts[1] ?? ""))
    report("unknown_subsystem", metric, `the second part of the name must be one of ${subsystems.join(", ")}`);
  for (const word of parts.flatMap((part) => part.split("_"))) {
    if (unitParts.has(word))
      report("unit_in_name", metric, `${word} does not belong in a name: units and _total are added for Prometheus`);
  }
  if (metric.unit === "1" && (metric.instrument !== "gauge" || STATE_PART.test(last))) {
    report("unit_mismatch", metric, "unit 1 is for ratios; counts and gauges with 0 or 1 need a unit such as {state}");
  }
  if (metric.instrument === "updowncounter" && /[^su]s$/.test(last)) {
    report("invalid_format", metric, "an up-down counter needs a singular name, such as `.count`");
  }
  checkWellKnownEnding(metric, last, report);
}

type Ending = { readonly instruments: readonly RegistryMetric["instrument"][]; readonly unit: RegExp };
const endings: Readonly<Record<string, Ending>> = {
  duration: { instruments: ["histogram"], unit: /^s$/ },
  time: { instruments: ["counter"], unit: /^s$/ },
  io: { instruments: ["counter"], unit: /^By$/ },
  utilization: { instruments: ["gauge"], unit: /^1$/ },
  usage: { instruments: ["updowncounter", "gauge"], unit: /^(By|s|\{.*\})$/ },
  limit: { instruments: ["updowncounter", "gauge"], unit: /^(By|\{.*\})$/ },
  count: { instruments: ["updowncounter"], unit: /^\{.*\}$/ },
  age: { instruments: ["gauge"], unit: /^s$/ },
};

function checkWellKnownEnding(metric: RegistryMetric, last: string, report: Report): void {
  const ending = endings[last];
  if (ending === undefined) return;
  if (!ending.instruments.includes(metric.instrument)) {
    report(
      "unexpected_instrument",
      metric,
      `a metric whose name ends in .${last} must be a ${ending.instruments.join(" or ")}, not a ${metric.instrument}`,
    );
  }
  if (!ending.unit.test(metric.unit))
    report("unit_mismatch", metric, `a metric whose name ends in .${last} cannot have the unit ${metric.unit}`);
}

function checkBuckets(metric: RegistryMetric, report: Report): void {
  const { buckets } = metric;
  if (metric.instrument === "histogram" && (buckets === undefined || buckets.length === 0)) {
    report(
      "missing_buckets",
      metric,
      "a histogram needs buckets: `annotations: { blixard: { buckets: [0.1, 1, 10] } }`",
    );
  }
  if (metric.instrument !== "histogram" && buckets !== undefined)
    report("unexpected_buckets", metric, "only histograms may have buckets");
  if (
    buckets?.some((bound, index) => index > 0 && bound <= (buckets[index - 1] ?? Number.NEGATIVE_INFINITY)) === true
  ) {
    report("invalid_buckets", metric, "buckets must be in ascending order");
  }
}

/** Source: OpenMetrics 1.0, "StateSet": the label with the state has the metric's name. */
function checkStateset(metric: RegistryMetric, closed: ReadonlySet<string>, report: Report): void {
  const states = metric.attributes.filter(({ name }) => name === metric.name && closed.has(name));
  if (states.length !== 1) {
    report("invalid_stateset", metric, `a stateset needs the attribute ${metric.name}, whose members are its states`);
  }
  checkUnitless(metric, report);
}

function checkInfo(metric: RegistryMetric, report: Report): void {
  if (metric.attributes.length === 0)
    report("invalid_info", metric, "an info metric needs attributes, because they contain the information");
  checkUnitless(metric, report);
}

function checkUnitless(metric: RegistryMetric, report: Report): void {
  if (metric.declaredInstrument !== "updowncounter")
    report(
      "unexpected_instrument",
      metric,
      `a metric of kind ${metric.instrument} must be declared as an updowncounter, which it is over OTLP`,
    );
  if (!/^\{.*\}$/.test(metric.unit))
    report("unit_mismatch", metric, `a metric of kind ${metric.instrument} needs a unit such as {state}`);
}

/** Each sample name must belong to only one metric, and the labels of a metric must differ. */
function checkPrometheusNames(metrics: readonly RegistryMetric[], report: Report): void {
  const owners = new Map<string, string>();
  for (const metric of metrics) {
    const name = prometheusMetricName(metric);
    const base = name.replace(/_total$/, "");
    if (
      metric.instrument !== "counter" &&
      metric.instrument !== "info" &&
      reservedSuffixes.some((suffix) => name.endsWith(suffix))
    ) {
      report("prometheus_reserved_suffix", metric, `${name} ends in a suffix that has a meaning in Prometheus`);
    }
    const samples =
      metric.instrument === "histogram"
        ? [name, `${name}_bucket`, `${name}_sum`, `${name}_count`, `${name}_created`]
        : metric.instrument === "counter"
          ? [base, name, `${base}_created`]
          : metric.instrument === "info"
            ? [name.replace(/_info$/, ""), name]
            : [name];
    for (const sample of samples) {
      const owner = owners.get(sample);
      if (owner !== undefined)
        report("prometheus_name_collision", metric, `Prometheus would get the name ${sample} from ${owner}, too`);
      else owners.set(sample, metric.name);
    }
    const labels = new Map<string, string>(metric.instrument === "histogram" ? [["le", "the bucket's bound"]] : []);
    for (const attribute of metric.attributes) {
      const label = prometheusLabelName(attribute.name);
      const other = labels.get(label);
      if (other !== undefined)
        report(
          "prometheus_label_collision",
          metric,
          `${attribute.name} and ${other} would both become the label ${label}`,
        );
      labels.set(label, attribute.name);
    }
  }
}
