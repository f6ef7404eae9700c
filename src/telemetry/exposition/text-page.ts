/**
 * Writes the page as OpenMetrics 1.0 or Prometheus text. The versions 0.0.4 and 1.0.0 of Prometheus text do not differ
 * for names with legacy characters. Sources: OpenMetrics 1.0 "Text format", Prometheus "Exposition formats".
 */
import type { Exemplar, HistogramSeries, NumberSeries, Series } from "../metrics/snapshot.ts";
import { escapeHelp, escapeQuoted, formatBound, formatValue, toByteString } from "./byte-text.ts";
import { ChunkWriter } from "./chunk-writer.ts";
import { baseName, isInside, type PageFamily, type PageOptions } from "./page-family.ts";

export function* renderTextPage(
  families: readonly PageFamily[],
  chunkBytes: number,
  options: PageOptions,
): Generator<Buffer, void, void> {
  const writer = new ChunkWriter(chunkBytes);
  for (const family of families) {
    const text = new FamilyText(family, options, writer);
    for (const series of family.series()) {
      text.write(series);
      if (writer.hasFull) yield* writer.takeFull();
    }
  }
  if (options.format === "openmetrics") writer.text("# EOF\n");
  yield* writer.takeAll();
}

/** Writes one family: its header before the first sample, then a block for each series. */
class FamilyText {
  readonly #writer: ChunkWriter;
  readonly #page: PageFamily;
  /** The name without `_total` and `_info`. */
  readonly #baseName: string;
  /** True if the text stored on the series can be used. */
  readonly #plain: boolean;
  readonly #openMetrics: boolean;
  readonly #created: boolean;
  #headWritten = false;
  #bounds: readonly number[] | undefined = undefined;
  #bucketEnds: string[] = [];

  constructor(page: PageFamily, options: PageOptions, writer: ChunkWriter) {
    this.#page = page;
    this.#writer = writer;
    this.#plain = options.escaping !== "dots";
    this.#baseName = baseName(this.#page.name, page.type);
    this.#openMetrics = options.format === "openmetrics";
    this.#created =
      options.created === true && this.#openMetrics && (page.type === "counter" || page.type === "histogram");
  }

  write(series: Series): void {
    let prefix = this.#plain ? series.prefix : undefined;
    if (prefix === undefined) {
      prefix = toByteString(this.#prefixOf(series));
      if (this.#plain) series.prefix = prefix;
    }
    this.#writeHead();
    if (series.kind === "number") this.#writeNumber(series, prefix);
    else this.#writeHistogram(series, prefix);
  }

  /** For a number, everything before its value; for a histogram, its labels. */
  #prefixOf(series: Series): string {
    const pairs = this.#page.labelsOf(series).map(([name, value]) => `${name}="${escapeQuoted(value)}"`);
    const labels = pairs.join(",");
    if (series.kind === "histogram") return labels;
    return `${this.#page.name}${labels === "" ? "" : `{${labels}}`} `;
  }

  #writeNumber(series: NumberSeries, prefix: string): void {
    this.#writer.text(prefix);
    this.#writeSample(series.value, this.#page.type === "counter" ? series.exemplar : undefined);
    if (this.#created) this.#writeCreated(series, prefix.slice(this.#page.name.length));
  }

  #writeHistogram(series: HistogramSeries, labels: string): void {
    const writer = this.#writer;
    const { bounds, bucketCounts, exemplars } = series;
    const bucketStart = `${this.#baseName}_bucket{${labels === "" ? "" : `${labels},`}`;
    const ends = this.#endsOf(bounds);
    let upTo = 0;
    for (let bucket = 0; bucket <= bounds.length; bucket++) {
      upTo += bucketCounts[bucket] ?? 0;
      const exemplar = exemplars[bucket];
      writer.text(bucketStart);
      writer.text(ends[bucket] ?? "");
      this.#writeSample(upTo, exemplar !== undefined && isInside(exemplar, bounds, bucket) ? exemplar : undefined);
    }
    const rest = labels === "" ? " " : `{${labels}} `;
    // With negative values, the sum could decrease, which OpenMetrics does not allow. Sum and count are then omitted.
    if (series.sum >= 0 || !this.#openMetrics) {
      writer.text(`${this.#baseName}_sum${rest}`);
      writer.valueLine(series.sum);
      writer.text(`${this.#baseName}_count${rest}`);
      // Computed from the buckets, so that it always equals the last one.
      writer.valueLine(upTo);
    }
    if (this.#created) this.#writeCreated(series, rest);
  }

  #writeSample(value: number, exemplar: Exemplar | undefined): void {
    if (exemplar === undefined || !this.#openMetrics) {
      this.#writer.valueLine(value);
      return;
    }
    this.#writer.value(value);
    this.#writer.text(exemplarText(exemplar));
  }

  #writeCreated(series: Series, rest: string): void {
    this.#writer.text(`${this.#baseName}_created${rest}`);
    this.#writer.valueLine(series.startTimeMs / 1000);
  }

  #endsOf(bounds: readonly number[]): readonly string[] {
    if (this.#bounds !== bounds) {
      this.#bounds = bounds;
      this.#bucketEnds = [...bounds, Infinity].map((bound) => `le="${formatBound(bound)}"} `);
    }
    return this.#bucketEnds;
  }

  #writeHead(): void {
    if (this.#headWritten) return;
    this.#headWritten = true;
    const { type, unit, help } = this.#page;
    const openMetrics = this.#openMetrics;
    const name = openMetrics ? this.#baseName : this.#page.name;
    let head = `# TYPE ${name} ${openMetrics ? type : textType(type)}\n`;
    // With `dots`, the name does not end with the unit. OpenMetrics allows an empty unit. Without that line, Prometheus
    // with `type-and-unit-labels` would keep the unit of the previous family.
    if (openMetrics) head += `# UNIT ${name} ${unit !== undefined && name.endsWith(`_${unit}`) ? unit : ""}\n`;
    if (help !== "") head += `# HELP ${name} ${openMetrics ? escapeQuoted(help) : escapeHelp(help)}\n`;
    this.#writer.text(toByteString(head));
  }
}

/** Prometheus text supports neither infos nor state sets. */
function textType(type: PageFamily["type"]): string {
  return type === "info" || type === "stateset" ? "gauge" : type;
}

/** Writes only the IDs, which need 63 characters including their names. 128 are allowed. */
function exemplarText({ traceId, spanId, value, timeMs }: Exemplar): string {
  const labels = traceId === "" ? "" : `trace_id="${traceId}",span_id="${spanId}"`;
  return ` # {${labels}} ${formatValue(value)} ${timeMs / 1000}\n`;
}
