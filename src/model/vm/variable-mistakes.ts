/**
 * Recognizes variables that were pasted from a shell script or an env file. Only new input is checked, because a stored
 * VM must keep running with any variables. Messages leave out the text, which may be a password. Pure.
 */
import { invalid, keyOfPair } from "../names.ts";

export interface Mistake {
  readonly message: string;
  readonly hint: string;
}

const WRITE_A_PAIR = "Write NAME=VALUE.";

/** The first match counts. Dots, dashes and colons are valid, because Java and .NET programs read such names. */
const mistakesOfNames: readonly (readonly [RegExp, string, string])[] = [
  [
    /^\s*(?:export|set|ENV)\s/,
    "begins with a keyword such as `export`",
    "Leave the keyword out, and write NAME=VALUE.",
  ],
  [/^\s*#/, "begins with `#`, like a comment", "Remove the comment."],
  [/^\uFEFF/, "begins with a byte order mark", "Save its file as UTF-8 without that mark."],
  [/:\s/, "is followed by a colon, as in YAML", WRITE_A_PAIR],
  [/\S\s$/, "is followed by a space", "Write NAME=VALUE, without spaces around `=`."],
  [/[\s\p{C}]/u, "has a space or an invisible character", WRITE_A_PAIR],
  [/["'`]/, "has a quote", "Write NAME=VALUE, without quotes around the name."],
  [/^\$\w/, "begins with `$`", WRITE_A_PAIR],
  [/\w[+?:]$/, "is followed by an operator such as `+=`", WRITE_A_PAIR],
];

export const SEVERAL_VARIABLES: Mistake = {
  message: "several lines of variables would become one variable",
  hint: "Give each variable by itself, or their file as `env_file` or `--env-file`. For one value like that, write `environment` as a table in a file, or export the variable and use `--env NAME`.",
};

/** A value whose first line has another `=`, or is a comment, is a whole file on purpose. */
const LINES_OF_VARIABLES = /^\w+=[^=#\n][^=\n]*\n(?:(?:#.*)?\r?\n)*(?:export )?[A-Z_][A-Z\d_]*=[^=\s]/;
const LIST_OF_VARIABLES = /^[A-Z_][A-Z\d_]*=[^=\s,]*(?:[ ,]+[A-Z_][A-Z\d_]*=[^=\s,]*)+$/;

export function mistakeOfName(name: string): Mistake | undefined {
  const [, problem, hint = ""] = mistakesOfNames.find(([pattern]) => pattern.test(name)) ?? [];
  return problem === undefined ? undefined : { message: `the name of a variable ${problem}`, hint };
}

/** @param text `NAME=VALUE` as a person has written it */
export function mistakeOfVariable(text: string): Mistake | undefined {
  if (LINES_OF_VARIABLES.test(text)) return SEVERAL_VARIABLES;
  if (LIST_OF_VARIABLES.test(text)) return { ...SEVERAL_VARIABLES, message: "several variables would become one" };
  if (/^[^\n]*\r$/.test(text))
    return { message: "a variable ends with a carriage return", hint: "Save its file with Unix line ends." };
  return mistakeOfName(keyOfPair(text));
}

/** Programs send values as they mean them, so only the names are checked. @throws BlixardError INVALID_ARGUMENT */
export function checkVariableNames(variables: readonly string[] | undefined, field: string): void {
  for (const [index, variable] of (variables ?? []).entries()) {
    const mistake = mistakeOfName(keyOfPair(variable));
    if (mistake !== undefined) throw invalid(`${field}[${index}]`, mistake.message, mistake.hint);
  }
}
