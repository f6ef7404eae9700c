/**
 * Names that only the node may use. Backends compare them loosely: Prometheus turns punctuation into `_`, others ignore
 * case or flatten maps. And they disagree about which of two equal keys wins, so a guest's own must be renamed. Pure.
 * Removing such an attribute instead would merge two series into one, with wrong values and no error. For the same
 * reason, a name that is cut or repaired gets a digest of its original.
 */

const IDENTITY = /^(blixard(_.*)?|host_id|host_name|service_instance_id)$/;
/** A map under one of these keys could contain the rest of a reserved one. */
const PREFIX = /^(host|service|service_instance)$/;
/** Prometheus overwrites these labels with the identity of a target or a scope. */
const LABEL = /^(job|instance|otel_scope_.*)$/;
/** Prometheus keeps `__` for itself, and refuses a whole request for a label without a letter or a digit. */
const ODD_LABEL = /^([^a-z0-9]{2}|[^a-z0-9]?$)/i;
/** These keys are reserved in one kind of message. */
const keyOfMessage: Readonly<Record<string, string>> = {
  Resource: "service_name",
  HistogramDataPoint: "le",
  SummaryDataPoint: "quantile",
};
const EXPORTED = "exported_";
/** The first letters of all these keys, except for `le`. */
const BEGINNINGS = new Set(
  ["bli", "hos", "ser", "job", "ins", "ote", "qua", "exp"].map((word) => beginningOf(Buffer.from(word), 0)),
);
const LE = beginningOf(Buffer.from("le"), 0) >> 8;
const SER = beginningOf(Buffer.from("ser"), 0);
/** Comparing longer names would take too long, so they count as reserved. OpenTelemetry allows 255 characters for a metric. */
const MAXIMUM_KEY_LENGTH = 1_024;

export interface KeyPlace {
  /** The name of the message that has the attribute, such as `Resource`. */
  readonly message: string;
  readonly isOfMetric: boolean;
  hasMapValue(): boolean;
  /** The `labelOf` each key in the same list. */
  labels(): ReadonlySet<string>;
}

/**
 * Returns the key under which a guest's attribute is forwarded. As in a scrape of Prometheus, a reserved key gets the
 * prefix `exported_` until it is free. Unlike there, so does an `exported_job` without a `job` beside it. Otherwise,
 * `{job="a"}` and `{exported_job="a"}` would become one series.
 */
export function forwardedKey(key: string, place: KeyPlace): string {
  if (key.length > MAXIMUM_KEY_LENGTH) return EXPORTED + key;
  const label = labelOf(key);
  const base = label.replace(/^(exported_)+/, "");
  if (!isReservedKey(base, place)) return key;
  const labels = place.labels();
  if (label !== base && labels.has(label.slice(EXPORTED.length))) return key;
  let prefix = EXPORTED;
  while (labels.has(prefix + label)) prefix += EXPORTED;
  return prefix + key;
}

/** `Host.ID` → `Host_ID` */
export function labelOf(key: string): string {
  return key.slice(0, MAXIMUM_KEY_LENGTH).replaceAll(/\W/g, "_");
}

function isReservedKey(key: string, place: KeyPlace): boolean {
  const name = looseName(key);
  if (IDENTITY.test(name) || name === keyOfMessage[place.message]) return true;
  if (place.isOfMetric && (LABEL.test(name) || ODD_LABEL.test(key))) return true;
  return PREFIX.test(name) && place.hasMapValue();
}

/** Rules most keys out by their first bytes, without reading them as text. */
export function mayBeReserved(bytes: Buffer, start: number): boolean {
  const beginning = beginningOf(bytes, start);
  // `server.*` is on most spans.
  if (beginning === SER && bytes[start + 4] === 0x65) return false;
  return !isLetter(bytes[start] ?? 0) || BEGINNINGS.has(beginning) || beginning >> 8 === LE;
}

/** Alerts and dashboards trust these metrics. */
export function isReservedMetric(name: string): boolean {
  return name.length > MAXIMUM_KEY_LENGTH || /^(blixard(_.*)?|up|target_info|)$/.test(looseName(name));
}

/** `Host.ID` → `host_id` */
export function looseName(name: string): string {
  return name
    .replaceAll(/[^a-zA-Z0-9]+/g, "_")
    .toLowerCase()
    .replaceAll(/^_|_$/g, "");
}

function beginningOf(bytes: Buffer, start: number): number {
  return ((bytes[start] ?? 0) << 16) | ((bytes[start + 1] ?? 0) << 8) | (bytes[start + 2] ?? 0) | 0x20_20_20;
}

function isLetter(byte: number): boolean {
  return (byte | 0x20) >= 0x61 && (byte | 0x20) <= 0x7a;
}
