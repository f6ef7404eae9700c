/** Values that several options use. Errors begin with the name of the option. */
import { parseDuration, parseSize, type SizeSteps } from "#base/quantity.ts";
import { splitPair } from "#model/names.ts";
import { type Mistake, mistakeOfName, mistakeOfVariable } from "#model/vm/variable-mistakes.ts";
import { parseTypedTime, TIME_EXAMPLES, type TypedTime } from "#view/typed-time.ts";
import { converted, repeatedByKey } from "./command.ts";
import { usageError } from "./usage-error.ts";

export function durationMs(text: string): number {
  return (
    parseDuration(text) ?? usageError(`"${text}" is not a valid duration`, "Write it with a unit, such as 30s or 2m.")
  );
}

/** Accepts an age or a time. */
export function typedTime(text: string): TypedTime {
  return (
    parseTypedTime(text) ?? usageError(`"${text}" is neither a duration nor a time`, `Write it as ${TIME_EXAMPLES}.`)
  );
}

export function sizeBytes(text: string, steps?: SizeSteps): number {
  return (
    parseSize(text, steps) ??
    usageError(`"${text}" is not a valid size`, "Write it with a unit, such as 256MiB or 10GiB.")
  );
}

export function wholeNumber(text: string): number {
  const value = /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN;
  return Number.isNaN(value) ? usageError(`"${text}" is not a whole number`) : value;
}

/** `--label KEY=VALUE`, once for each key. The value may be empty and may contain equals signs. */
export function pairsOption(placeholder: string, description: string, short?: string) {
  return converted(
    repeatedByKey(placeholder, description, keyValue, short === undefined ? {} : { short }),
    Object.fromEntries<string>,
  );
}

export function labelOption(description: string) {
  return pairsOption("KEY=VALUE", description, "l");
}

function keyValue(text: string): readonly [key: string, value: string] {
  return splitPair(text) ?? usageError(`"${text}" is not KEY=VALUE`);
}

/** Accepts `NAME=VALUE`, or a name alone. */
export function variableOf(text: string): string {
  refuse(mistakeOfVariable(text));
  return text;
}

/** `--env NAME=VALUE` for one command, whose values stay as they are. */
export function variablesOption(description: string) {
  return converted(pairsOption("NAME=VALUE", description, "e"), (variables) => {
    for (const name of Object.keys(variables)) refuse(mistakeOfName(name));
    return variables;
  });
}

function refuse(mistake: Mistake | undefined): void {
  if (mistake !== undefined) usageError(mistake.message, mistake.hint);
}
