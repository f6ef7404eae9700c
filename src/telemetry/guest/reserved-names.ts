/**
 * Names that only the node may use. Backends compare them loosely: Prometheus turns punctuation into `_`, others ignore
 * case or flatten maps. And they disagree about which of two equal keys wins, so a guest's own must be removed. Pure.
 */
import type { WireReader } from "../otlp/encode/wire-reader.ts";

const IDENTITY = /^(blixard(_.*)?|host_id|host_name|service_instance_id)$/;
/** A map under one of these keys could contain the rest of a reserved one. */
const PREFIX = /^(host|service|service_instance)$/;
/** Prometheus identifies a target and a metric by these labels. */
const LABEL = /^(job|instance)$/;
/** The first letters of all these keys. */
const BEGINNINGS = new Set(["bli", "hos", "ser", "job", "ins"].map((word) => beginningOf(Buffer.from(word), 0)));
const SER = beginningOf(Buffer.from("ser"), 0);
const MAP_FIELD = 6;
/** Comparing longer names would take too long, so they count as reserved. OpenTelemetry allows 255 characters for a metric. */
export const MAXIMUM_KEY_BYTES = 1_024;

/** @param attribute a reader that has not begun its `KeyValue` */
export function isReservedAttribute(attribute: WireReader, isOfMetric: boolean): boolean {
  const hasValueFirst = attribute.next() && attribute.field !== 1;
  if (attribute.field !== 1 && !attribute.find(1)) return false;
  if (!mayBeReserved(attribute.bytes, attribute.start)) return false;
  if (attribute.end - attribute.start > MAXIMUM_KEY_BYTES) return true;
  const text = attribute.text();
  const key = looseName(text);
  if (IDENTITY.test(key) || (isOfMetric && (LABEL.test(key) || /^[^a-z0-9]{2}/i.test(text)))) return true;
  return PREFIX.test(key) && (hasValueFirst || (attribute.find(2) && attribute.message().find(MAP_FIELD)));
}

/** Rules most keys out by their first bytes, without reading them as text. */
export function mayBeReserved(bytes: Buffer, start: number): boolean {
  const beginning = beginningOf(bytes, start);
  // `server.*` is on most spans.
  if (beginning === SER && bytes[start + 4] === 0x65) return false;
  return !isLetter(bytes[start] ?? 0) || BEGINNINGS.has(beginning);
}

/** Alerts and dashboards trust these metrics. */
export function isReservedMetric(name: string): boolean {
  return name.length > MAXIMUM_KEY_BYTES || /^(blixard(_.*)?|up|target_info|)$/.test(looseName(name));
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
