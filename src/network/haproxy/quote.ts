/** Puts text into HAProxy's configuration. Pure. */
import { BlixardError } from "#base/errors.ts";

/**
 * Returns one word that HAProxy reads as exactly this text. Where HAProxy then takes the word for a log format, double
 * each `%` first.
 * @throws BlixardError INTERNAL for an empty text, which would end the line, and for all but printable ASCII
 */
export function quote(text: string): string {
  if (!/^[ -~]+$/.test(text)) throw new BlixardError("INTERNAL", "HAProxy's configuration cannot hold this text");
  return `'${text.replaceAll("'", String.raw`'\''`)}'`;
}

/** Returns a section, such as a frontend. */
export function section(title: string, lines: readonly string[]): string {
  return `${[title, ...lines].join("\n  ")}\n`;
}

/** @param condition one of the configuration's preprocessor, such as `version_before(2.8)` */
export const onlyIf = (
  condition: string,
  lines: readonly string[],
  otherwise: readonly string[] = [],
): readonly string[] => [
  `.if ${quote(condition)}`,
  ...lines,
  ...(otherwise.length === 0 ? [] : [".else", ...otherwise]),
  ".endif",
];
