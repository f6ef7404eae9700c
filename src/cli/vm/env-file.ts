/** Reads files of variables as Compose reads an `env_file`. Source: the Compose specification, "Env_file format". */
import { resolve } from "node:path";
import { BlixardError, messageOf } from "#base/errors.ts";
import type { Environment } from "#config/paths.ts";
import { readSmallText } from "#config/text-files.ts";
import { keyOfPair } from "#model/names.ts";
import { MAXIMUM_VARIABLES } from "#model/vm/vm-field-kinds.ts";
import { usageError } from "../usage-error.ts";
import { interpolate } from "./interpolate.ts";

export interface EnvFileContext {
  /** Relative paths begin here. */
  readonly directory: string;
  /** The caller's variables. */
  readonly environment: Environment;
  readonly warn: (warning: string) => void;
}

export const ENV_FILE_SUMMARY = "File with environment variables, in the format of Compose's `env_file`";

const BLANK_OR_COMMENT = /(?:\s+|#[^\n]*)*/y;
/** A colon is as good as an equals sign. A name alone ends with its line. */
const NAME = /(?:export[^\S\n]+)?([\p{L}\p{N}_.[\]-]+)[^\S\n]*(?:([=:])[^\S\n]*|(?=\n|$))/uy;
const VALUE = /"((?:[^"\\]|\\[^])*)"|'((?:[^'\\]|\\[^])*)'|(?!["'])[^\n]*/y;
const ESCAPED: Readonly<Record<string, string>> = { a: "\x07", b: "\b", f: "\f", n: "\n", r: "\r", t: "\t", v: "\v" };

/**
 * Returns the given variables, followed by those that only the files have. A later file overrides an earlier one.
 * @param given `NAME=VALUE` each
 * @throws BlixardError USAGE
 */
export function withEnvFiles(given: readonly string[], paths: readonly string[], context: EnvFileContext): string[] {
  const own = new Map(given.map((variable) => [keyOfPair(variable), variable.slice(variable.indexOf("=") + 1)]));
  const found = parseEnvFiles(paths, context, own, MAXIMUM_VARIABLES);
  return [...given, ...found.entries().flatMap(([name, value]) => (own.has(name) ? [] : [`${name}=${value}`]))];
}

/** Returns variables for the references of a file. No guest gets all of them, so only the size of the files limits them. */
export function readEnvFiles(paths: readonly string[], context: EnvFileContext): Environment {
  return Object.fromEntries(parseEnvFiles(paths, context, new Map(), Infinity));
}

function parseEnvFiles(
  paths: readonly string[],
  context: EnvFileContext,
  own: ReadonlyMap<string, string>,
  maximumCount: number,
): ReadonlyMap<string, string> {
  const found = new Map<string, string>();
  const { environment, warn } = context;
  const outerValueOf = (name: string) => (Object.hasOwn(environment, name) ? environment[name] : own.get(name));
  for (const path of paths) parseEnvFile(path, readEnvFile(path, context), found, { outerValueOf, warn, maximumCount });
  return found;
}

function readEnvFile(path: string, { directory }: EnvFileContext): string {
  try {
    return readSmallText(resolve(directory, path));
  } catch (error) {
    return usageError(`${path} cannot be read: ${messageOf(error)}`, "Give a text file in UTF-8 of at most 1 MiB.");
  }
}

interface Surroundings extends Pick<EnvFileContext, "warn"> {
  /** These values come before those of the file when a value names a variable. */
  readonly outerValueOf: (name: string) => string | undefined;
  readonly maximumCount: number;
}

/** Adds the file's variables to `found`. Errors leave out the text, which may be a password. @throws BlixardError USAGE */
function parseEnvFile(path: string, saved: string, found: Map<string, string>, around: Surroundings): void {
  const text = saved.replaceAll(/\r\n?/g, "\n");
  let position = 0;
  let line = 1;
  const take = (pattern: RegExp): RegExpExecArray | undefined => {
    pattern.lastIndex = position;
    const match = pattern.exec(text) ?? undefined;
    position += match?.[0].length ?? 0;
    line += (match?.[0].split("\n").length ?? 1) - 1;
    return match;
  };
  for (take(BLANK_OR_COMMENT); position < text.length; take(BLANK_OR_COMMENT)) {
    const place = `${path}:${line}`;
    try {
      const [, name = "", separator] =
        take(NAME) ?? usageError("the line does not begin with the name of a variable", "Write NAME=VALUE.");
      const value =
        separator === undefined
          ? around.outerValueOf(name)
          : valueOf(take(VALUE), (template) =>
              interpolate(template, {
                valueOf: (each) => around.outerValueOf(each) ?? found.get(each),
                onUnset: () => around.warn(`${place}: ${name} names a variable that is not set. ${FOR_A_DOLLAR}`),
              }),
            );
      if (value !== undefined) found.set(name, value);
      if (found.size > around.maximumCount)
        usageError("there are too many variables", `Use at most ${around.maximumCount}.`);
    } catch (error) {
      if (!(error instanceof BlixardError)) throw error;
      usageError(`${place}: ${error.message}`, error.hint);
    }
  }
}

/** The name that is not set may be a part of a password, so the warning leaves it out. */
const FOR_A_DOLLAR = "It is replaced by nothing. For a `$`, write `$$`, or put the value in single quotes.";

function valueOf(match: RegExpExecArray | undefined, expand: (template: string) => string): string {
  const [plain, inDouble, inSingle] = match ?? usageError("the value has no closing quote", "Add it.");
  if (inSingle !== undefined) return inSingle.replaceAll(/\\[^]/g, (pair) => (pair === "\\'" ? "'" : pair));
  if (inDouble !== undefined) return expand(inDouble.replaceAll(/\\(0[0-3][0-7]{2}|[abfnrtv$"\\])/g, unescape));
  return expand((plain.split(" #", 1)[0] ?? "").trimEnd());
}

function unescape(_whole: string, code: string): string {
  if (code === "$") return "$$";
  return code.length > 1 ? String.fromCodePoint(Number.parseInt(code, 8)) : (ESCAPED[code] ?? code);
}
