/**
 * Renders the metrics page: all series as OpenMetrics 1.0, Prometheus text or Prometheus protobuf, in chunks.
 *
 * Reads the live series without copying values, stores the text of name and labels on each series (`prefix`), and can
 * pause after any chunk. Names are translated first. The escaping scheme is applied to the translated name, so scrapers
 * that support UTF-8 still get `blixard_vm_…`. text-page.ts and protobuf-page.ts write the families.
 */
import type { MetricFamily, SeriesAttribute } from "../metrics/snapshot.ts";
import type { MetricDescriptor } from "../port.ts";
import { type PageFamily, type PageOptions, toPageFamily } from "./page-family.ts";
import { prometheusLabelName } from "./prometheus-names.ts";
import { renderProtobufPage } from "./protobuf-page.ts";
import { renderTextPage } from "./text-page.ts";

const DEFAULT_CHUNK_BYTES = 65_536;

const targetInfo: MetricDescriptor = {
  name: "target",
  prometheusName: "target_info",
  instrument: "info",
  unit: "",
  brief: "Target metadata",
  attributes: {},
};

/**
 * Chunks of about `chunkBytes`; the last one may be smaller. Concatenated, they are the page. Empty chunks are points
 * to pause.
 */
export function renderPage(families: readonly MetricFamily[], options: PageOptions): Generator<Buffer, void, void> {
  const render = options.format === "prometheus_protobuf" ? renderProtobufPage : renderTextPage;
  const all = [...families.map((family) => toPageFamily(family, options)), targetInfoOf(options)];
  return render(all, options.chunkBytes ?? DEFAULT_CHUNK_BYTES, options);
}

/** The registry makes sure that the labels of other metrics differ, but the resource can have any attributes. */
function targetInfoOf({ resource, escaping }: PageOptions): PageFamily {
  const keysByLabel = Map.groupBy(Object.keys(resource), prometheusLabelName);
  const attributes = [...keysByLabel].map(([label, keys]): SeriesAttribute => {
    const values = keys.toSorted().map((key) => String(resource[key]));
    return [label, values.join(";")];
  });
  const series = { kind: "number", value: 1, attributes, startTimeMs: 0, removed: false } as const;
  return toPageFamily({ descriptor: targetInfo, series: [series] }, { escaping });
}
