/** Reads `--program`, whose value is a name, some options of `vm create`, and a command. Pure. */
import { parseArgs } from "node:util";
import { splitShellWords } from "#base/shell-words.ts";
import { optionName, type Options } from "../command.ts";
import { usageError } from "../usage-error.ts";

export const PROGRAM_SYNTAX = "'NAME [OPTIONS] [-- COMMAND]'";

export interface ProgramWords {
  readonly name: string;
  /** The values of the options, and `command`. */
  readonly values: Readonly<Record<string, unknown>>;
}

const HINT = "Write it in one pair of quotes, such as --program 'worker --env QUEUE=mail -- bin/work --verbose'.";

/** Errors leave out the text, which may have a password. @throws BlixardError USAGE */
export function readProgram(text: string, options: Options): ProgramWords {
  const [name = "", ...args] = splitShellWords(text) ?? usageError("a quote is not closed", HINT);
  const entries = Object.entries(options);
  const known = entries.map(([key, { placeholder, short }]) => {
    const type = placeholder === undefined ? "boolean" : "string";
    return [optionName(key), { type, ...(short !== undefined && { short }) }] as const;
  });
  const { tokens } = parseArgs({ args, options: Object.fromEntries(known), strict: false, tokens: true });
  const end = tokens.find(({ kind }) => kind === "option-terminator")?.index ?? args.length;
  const given = tokens.flatMap((token) => {
    if (token.index >= end) return [];
    if (token.kind !== "option") return usageError("the command of a program must follow `--`", HINT);
    const { placeholder } =
      entries.find(([key]) => optionName(key) === token.name)?.[1] ??
      usageError(`a program has no option ${token.rawName}`, `It has ${known.map(([key]) => `--${key}`).join(", ")}.`);
    if ((placeholder === undefined) !== (token.value === undefined) || token.value === "--")
      usageError(`${token.rawName} ${placeholder === undefined ? "takes no value" : "needs a value"}`, HINT);
    return token;
  });
  const values = entries.map(([key, definition]) => {
    const texts = given.filter((token) => token.name === optionName(key)).map(({ value = "" }) => value);
    if (texts.length > 1 && !definition.repeatable) usageError(`--${optionName(key)} is given twice`, "Give it once.");
    return [key, definition.parse(texts)] as const;
  });
  return { name, values: { ...Object.fromEntries(values), command: args.slice(end + 1) } };
}
