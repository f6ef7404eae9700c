/**
 * Describes an error for spans and log records: a type with few distinct values (`error.type`) and a message for
 * humans. Source: semantic conventions, "Recording errors".
 */
import { BlixardError, causeChain } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";

const MAXIMUM_TYPE_LENGTH = 64;

/** `error.type`: our error code, a system error code (`ECONNREFUSED`), or the name of the class. */
export function errorTypeOf(error: unknown): string {
  if (error instanceof BlixardError) return error.code;
  if (!(error instanceof Error)) return typeof error === "string" ? "Error" : "_OTHER";
  return (systemCodeOf(error) || error.name).slice(0, MAXIMUM_TYPE_LENGTH);
}

/** The error and its causes in one line, outermost first. */
export function errorMessageOf(error: unknown): string {
  return causeChain(error).join(": ");
}
