/**
 * The labels `job` and `instance` that OTLP receivers derive from the resource. Scraped series get the same ones
 * through discovery. Source: Prometheus and OpenMetrics compatibility, resource attributes.
 */
import type { SpanAttributeValue } from "#model/telemetry/recorded-span.ts";

export interface PrometheusIdentity {
  readonly job: string;
  readonly instance: string;
}

export function prometheusIdentity({
  attributes,
}: {
  readonly attributes: Readonly<Record<string, SpanAttributeValue>>;
}): PrometheusIdentity {
  const namespace = textOf(attributes["service.namespace"]);
  const name = textOf(attributes["service.name"]);
  return {
    job: namespace === "" ? name : `${namespace}/${name}`,
    instance: textOf(attributes["service.instance.id"]),
  };
}

function textOf(value: SpanAttributeValue | undefined): string {
  return value === undefined ? "" : String(value);
}
