import { Secret } from "#base/secret.ts";
import type { AttributeValue } from "./port.ts";
import { errorMessageOf } from "./error-attributes.ts";

/**
 * Callers may pass values of other types than declared, or secrets by mistake. As text, they cannot fail later, while
 * they are encoded.
 */
export function plainValue(value: unknown): AttributeValue {
  if (typeof value === "string" || typeof value === "number" || typeof value === "boolean") return value;
  if (value instanceof Secret) return value.toString();
  if (value instanceof Error) return errorMessageOf(value);
  try {
    return JSON.stringify(value) ?? String(value);
  } catch {
    return "[unprintable]";
  }
}
