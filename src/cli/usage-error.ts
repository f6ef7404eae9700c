import { BlixardError } from "#base/errors.ts";

/** Creates an error about the command line. */
export function usageError(message: string, hint?: string): never {
  throw new BlixardError("USAGE", message, { hint });
}
