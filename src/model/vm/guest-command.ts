/** Limits of commands and paths in guests. Parsers throw BlixardError INVALID_ARGUMENT, which names the field. */
import { invalid } from "../names.ts";

/** This limits one message with input or with a file's content. */
export const MAXIMUM_GUEST_DATA_BYTES = 2 ** 20;
export const MAXIMUM_GUEST_PATH_BYTES = 4095;
const MAXIMUM_WORDS = 4096;
const MAXIMUM_VARIABLES = 256;
/** The guest's agent takes 128 KiB, including what the node adds. */
export const MAXIMUM_COMMAND_BYTES = 120 * 1024;
const MAXIMUM_TERMINAL_SIZE = 65_535;
const USER = /^[A-Za-z0-9_][\w.$-]{0,63}(?::[A-Za-z0-9_][\w.$-]{0,63})?$/;
const VARIABLE = /^[^=\0]+$/;
const encoder = new TextEncoder();

export function checkGuestCommand(words: readonly string[], environment: Readonly<Record<string, string>>): void {
  const variables = Object.entries(environment);
  if (
    variables.length > MAXIMUM_VARIABLES ||
    variables.some(([name, value]) => !VARIABLE.test(name) || value.includes("\0"))
  ) {
    const hint = `Give at most ${MAXIMUM_VARIABLES} variables. Names cannot be empty or contain "=", and nothing can contain a null byte.`;
    throw invalid("command.environment", "the environment is not valid", hint);
  }
  if (words.some((word) => word.includes("\0"))) {
    throw invalid("command.arguments", "an argument contains a null byte", "Pass such data on standard input.");
  }
  const bytes = encoder.encode([...words, ...variables.flat()].join(" ")).length;
  if (words.length > MAXIMUM_WORDS || bytes > MAXIMUM_COMMAND_BYTES) {
    const message = `the command has ${words.length} words and ${bytes} bytes; the limits are ${MAXIMUM_WORDS} and ${MAXIMUM_COMMAND_BYTES}`;
    throw invalid("command.arguments", message, "Pass it to a shell on standard input, which has no limit.");
  }
}

/** Undefined if it is empty. */
export function parseGuestUser(user: string, field: string): string | undefined {
  if (user === "" || USER.test(user)) return user || undefined;
  throw invalid(field, "the user is not valid", "Use USER or USER:GROUP, as names or numbers.");
}

export function parseGuestPath(path: string, field: string): string {
  if (path !== "" && !path.includes("\0") && encoder.encode(path).length <= MAXIMUM_GUEST_PATH_BYTES) return path;
  throw invalid(field, "the path is not valid", `Use 1 to ${MAXIMUM_GUEST_PATH_BYTES} bytes, without a null byte.`);
}

/** Returns whether a relative path names something below the directory in which it begins. */
export function isPathBelow(path: string): boolean {
  return !path.includes("\0") && path.split("/").every((name) => name !== "" && name !== "." && name !== "..");
}

export function parseTerminalSize(
  { columns, rows }: { readonly columns: number; readonly rows: number },
  field: string,
) {
  if ([columns, rows].every((size) => size >= 1 && size <= MAXIMUM_TERMINAL_SIZE)) return { columns, rows };
  throw invalid(
    field,
    `a terminal cannot have ${columns} columns and ${rows} rows`,
    `Use 1 to ${MAXIMUM_TERMINAL_SIZE} of each.`,
  );
}

/** Returns the code that a shell would report. */
export function exitCodeOf(exit: { readonly code: number } | { readonly signal: number }): number {
  return "code" in exit ? exit.code : 128 + exit.signal;
}
