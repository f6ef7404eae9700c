/** The families of the page, with their names and types in Prometheus. The registry makes sure that names differ. Pure. */
import type { MetricFamily, Series } from "../metrics/snapshot.ts";
import type { MetricDescriptor } from "../port.ts";
import { prometheusUnit } from "./prometheus-names.ts";

export type PageType = "counter" | "gauge" | "histogram" | "info" | "stateset";

export interface PageFamily {
  /** Translated name, with `_total` for counters and `_info` for infos, without suffixes of histograms. */
  readonly name: string;
  readonly type: PageType;
  readonly help: string;
  /** A family has a unit only if its name ends with it. */
  readonly unit: string | undefined;
  readonly descriptor: MetricDescriptor;
  readonly series: readonly Series[];
}

/** The page creates this family itself. */
export const TARGET_INFO = "target_info";

export function toPageFamily({ descriptor, series }: MetricFamily): PageFamily {
  const type = descriptor.instrument === "updowncounter" ? "gauge" : descriptor.instrument;
  const { prometheusName: name, brief: help } = descriptor;
  return { name, type, help, unit: unitOf(descriptor, type), descriptor, series };
}

/** OpenMetrics name of a counter's or info's family, without its suffix. */
export function baseName(name: string, type: PageType): string {
  if (type === "counter") return name.replace(/_total$/, "");
  return type === "info" ? name.replace(/_info$/, "") : name;
}

function unitOf(descriptor: MetricDescriptor, type: PageType): string | undefined {
  if (type === "info" || type === "stateset") return undefined;
  const unit = prometheusUnit(descriptor);
  return unit !== undefined && baseName(descriptor.prometheusName, type).endsWith(`_${unit}`) ? unit : undefined;
}
