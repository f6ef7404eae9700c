/**
 * Chooses format, escaping scheme and content encoding from a scraper's Accept and Accept-Encoding headers. Source: RFC
 * 9110 section 12.5; Prometheus "Content negotiation".
 */
import { type HeaderElement, parseElements } from "./media-ranges.ts";
import type { PageFormat } from "./page-family.ts";
import type { EscapingScheme } from "./prometheus-names.ts";

export interface NegotiatedFormat {
  readonly format: PageFormat;
  /** Undefined if the scraper requested none. Names contain only legacy characters anyway. */
  readonly escaping: EscapingScheme | undefined;
  readonly contentType: string;
}

export type ContentCoding = "gzip" | "identity";

interface Offer {
  readonly format: PageFormat;
  readonly type: string;
  /** Parameters that a range may contain. If present, they must match. */
  readonly parameters: Readonly<Record<string, string>>;
  /** If true, a range must contain all of these parameters. */
  readonly strict?: boolean;
}

const plainText: Offer = {
  format: "prometheus_text",
  type: "text/plain",
  parameters: { version: "0.0.4", charset: "utf-8" },
};

/** If several have the same quality, the first one wins. */
const offers: readonly Offer[] = [
  {
    format: "openmetrics",
    type: "application/openmetrics-text",
    parameters: { version: "1.0.0", charset: "utf-8" },
  },
  plainText,
  { ...plainText, parameters: { version: "1.0.0", charset: "utf-8" } },
  {
    format: "prometheus_protobuf",
    type: "application/vnd.google.protobuf",
    parameters: { proto: "io.prometheus.client.MetricFamily", encoding: "delimited" },
    // The type alone could mean any protobuf message.
    strict: true,
  },
];

const schemes: Readonly<Record<string, EscapingScheme>> = {
  "allow-utf-8": "allow-utf-8",
  "allow-utf8": "allow-utf-8",
  underscores: "underscores",
  dots: "dots",
  values: "values",
};

/** Returns the format with the highest quality. Without an Accept header or a supported format: text 0.0.4. */
export function negotiateFormat(accept: string | undefined): NegotiatedFormat {
  const ranges = parseElements(accept ?? "");
  const [best] = offers
    .map((offer) => ({ offer, ...matchOffer(offer, ranges) }))
    // A wildcard alone (as curl sends it) gets plain text.
    .filter(({ offer, quality, specificity }) => quality > 0 && (offer === plainText || specificity > ANY_SUBTYPE))
    .toSorted((left, right) => right.quality - left.quality || right.specificity - left.specificity);
  const { format, type, parameters } = best?.offer ?? plainText;
  const escaping = schemes[best?.range?.parameters.get("escaping")?.toLowerCase() ?? ""];
  const shown = Object.entries({ ...parameters, ...(escaping === undefined ? {} : { escaping }) });
  const contentType = [type, ...shown.map(([key, value]) => `${key}=${value}`)].join("; ");
  return { format, escaping, contentType };
}

/** Returns the encoding with the highest quality; gzip if several are equal. Without a supported encoding: none. */
export function negotiateCoding(acceptEncoding: string | undefined): ContentCoding {
  const qualities = new Map(parseElements(acceptEncoding ?? "").map(({ value, quality }) => [value, quality]));
  const rest = qualities.get("*");
  const gzip = qualities.get("gzip") ?? qualities.get("x-gzip") ?? rest ?? 0;
  // Encodings that are not named are acceptable unless refused: RFC 9110 section 12.5.3.
  const identity = qualities.get("identity") ?? (rest === 0 ? 0 : LEAST);
  return gzip > 0 && gzip >= identity ? "gzip" : "identity";
}

/** Lower than any quality in a header. */
const LEAST = 0.0001;
const NO_MATCH = -1;
const ANY = 0;
const ANY_SUBTYPE = 1;
const TYPE = 2;

interface Match {
  readonly quality: number;
  /** Number from `NO_MATCH` to `TYPE`, plus one for each matching parameter. */
  readonly specificity: number;
  readonly range: HeaderElement | undefined;
}

/** The most specific range decides; if several are equally specific, the one with the highest quality. */
function matchOffer(offer: Offer, ranges: readonly HeaderElement[]): Match {
  let best: Match = { quality: 0, specificity: NO_MATCH, range: undefined };
  for (const range of ranges) {
    const specificity = specificityOf(range, offer);
    if (specificity === NO_MATCH) continue;
    const better = specificity > best.specificity || (specificity === best.specificity && range.quality > best.quality);
    if (better) best = { quality: range.quality, specificity, range };
  }
  return best;
}

function specificityOf(range: HeaderElement, offer: Offer): number {
  if (range.value === "*/*") return ANY;
  if (range.value === offer.type.replace(/\/.*/, "/*")) return ANY_SUBTYPE;
  if (range.value !== offer.type) return NO_MATCH;
  let named = 0;
  for (const [key, value] of Object.entries(offer.parameters)) {
    const wanted = range.parameters.get(key);
    if (wanted === undefined) {
      if (offer.strict) return NO_MATCH;
    } else if (wanted.toLowerCase() === value.toLowerCase()) named++;
    else return NO_MATCH;
  }
  return TYPE + named;
}
