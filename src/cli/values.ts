/** Values that several options use. Errors begin with the name of the option. */
import { parseDuration, parseSize } from "#base/quantity.ts";
import { usageError } from "./usage-error.ts";

export function durationMs(text: string): number {
  return (
    parseDuration(text) ?? usageError(`"${text}" is not a valid duration`, "Write it with a unit, such as 30s or 2m.")
  );
}

export function sizeBytes(text: string): number {
  return (
    parseSize(text) ?? usageError(`"${text}" is not a valid size`, "Write it with a unit, such as 256MiB or 10GiB.")
  );
}

export function wholeNumber(text: string): number {
  const value = /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN;
  return Number.isNaN(value) ? usageError(`"${text}" is not a whole number`) : value;
}

export interface KeyValue {
  readonly key: string;
  readonly value: string;
}

/** `key=value`. The value may be empty and may contain equals signs. */
export function keyValue(text: string): KeyValue {
  const equals = text.indexOf("=");
  if (equals <= 0) return usageError(`"${text}" is not KEY=VALUE`);
  return { key: text.slice(0, equals), value: text.slice(equals + 1) };
}

export function recordOf(pairs: readonly KeyValue[]): Record<string, string> {
  return Object.fromEntries(pairs.map(({ key, value }) => [key, value]));
}
