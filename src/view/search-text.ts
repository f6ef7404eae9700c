/**
 * Reads what people type into a search. Each `KEY=VALUE` becomes the same filter of the API as `--label KEY=VALUE`, so
 * the console and the CLI select the same objects. Pure.
 */
import { findRepeatedKey, invalid, splitPair } from "#model/names.ts";

export interface SearchText {
  /** An object must have each of these with exactly this value. */
  readonly labels: Readonly<Record<string, string>>;
  /** The words that are not labels. */
  readonly text: string;
}

const WORD = /(?:"[^"]*"|\S)+/g;
/** A comma belongs to the value unless another label follows it, or nothing does. Inside quotes, it always does. */
const COMMA_BETWEEN_LABELS = /,(?=[^,="]+=|$)(?=(?:[^"]*"[^"]*")*[^"]*$)/;

/**
 * Spaces or commas separate labels. A value with spaces needs double quotes.
 * @throws BlixardError INVALID_ARGUMENT
 */
export function parseSearchText(typed: string): SearchText {
  const words = (typed.match(WORD) ?? [])
    .flatMap((word) => word.split(COMMA_BETWEEN_LABELS))
    .filter((word) => word !== "")
    .map((word) => word.replaceAll(/"([^"]*)"/g, "$1"));
  const pairs = words.filter((word) => splitPair(word) !== undefined);
  const repeated = findRepeatedKey(pairs);
  if (repeated !== undefined)
    throw invalid("labels", `"${repeated}" is given twice, with different values`, "Give one value for it.");
  return {
    labels: Object.fromEntries(pairs.map(splitPair).filter((pair) => pair !== undefined)),
    text: words.filter((word) => !pairs.includes(word)).join(" "),
  };
}
