/** Reads JSON without the schemas of `base/json.ts`, because the guardian loads no packages. */
import { unlessThrown } from "#base/errors.ts";

export type JsonObject = Readonly<Record<string, unknown>>;

export function isObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns undefined if the text is not a JSON object. */
export function matchObject(text: string): JsonObject | undefined {
  const value = unlessThrown((): unknown => JSON.parse(text));
  return isObject(value) ? value : undefined;
}
