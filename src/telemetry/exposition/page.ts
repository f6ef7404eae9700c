/**
 * Renders the metrics page: all series as OpenMetrics 1.0, Prometheus text or Prometheus protobuf, in chunks.
 *
 * Reads the live series without copying values, stores the text of name and labels on each series (`prefix`), and can
 * pause after any chunk. Names are translated first. The escaping scheme is applied to the translated name, so scrapers
 * that support UTF-8 still get `blixard_vm_…`. text-page.ts and protobuf-page.ts write the families.
 */
import type { SpanAttributes, SpanScope } from "#model/telemetry/recorded-span.ts";
import type { PageContext, PageFormat } from "./page-context.ts";
import type { MetricFamily, SeriesAttribute } from "../metrics/snapshot.ts";
import type { EscapingScheme } from "./escaping.ts";
import { toPageFamily } from "./page-family.ts";
import { renderProtobufPage } from "./protobuf-page.ts";
import { renderTextPage } from "./text-page.ts";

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

const DEFAULT_CHUNK_BYTES = 65_536;

/**
 * Chunks of about `chunkBytes`; the last one may be smaller. Concatenated, they are the page. Empty chunks are points
 * to pause.
 */
export function renderPage(families: readonly MetricFamily[], options: PageOptions): Generator<Buffer, void, void> {
  const { scopeLabels } = options;
  const context: PageContext = {
    format: options.format,
    escaping: options.escaping,
    resource: options.resource,
    created: options.created ?? false,
    chunkBytes: options.chunkBytes ?? DEFAULT_CHUNK_BYTES,
    scopeAttributes: scopeLabels === undefined ? [] : scopeAttributesOf(scopeLabels),
  };
  const render = options.format === "prometheus_protobuf" ? renderProtobufPage : renderTextPage;
  return render(families.map(toPageFamily), context);
}

/** Source: OpenTelemetry "Prometheus and OpenMetrics Compatibility", "Instrumentation Scope". */
function scopeAttributesOf({ name, version, schemaUrl }: SpanScope): SeriesAttribute[] {
  const attributes: SeriesAttribute[] = [["otel_scope_name", name]];
  if (version !== undefined) attributes.push(["otel_scope_version", version]);
  if (schemaUrl !== undefined) attributes.push(["otel_scope_schema_url", schemaUrl]);
  return attributes;
}
