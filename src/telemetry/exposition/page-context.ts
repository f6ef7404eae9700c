import type { SpanAttributes } from "#model/telemetry/recorded-span.ts";
import type { SeriesAttribute } from "../metrics/snapshot.ts";
import type { EscapingScheme } from "./escaping.ts";

export type PageFormat = "openmetrics" | "prometheus_text" | "prometheus_protobuf";

/** What format writers need in addition to the families. */
export interface PageContext {
  readonly format: PageFormat;
  readonly escaping: EscapingScheme | undefined;
  readonly resource: SpanAttributes;
  readonly created: boolean;
  readonly chunkBytes: number;
  /** Labels of the instrumentation scope, for every series. */
  readonly scopeAttributes: readonly SeriesAttribute[];
}
