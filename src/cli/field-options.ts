/** The option for a field of a VM or of another kind, derived from its declaration. */
import { createReadStream } from "node:fs";
import { resolve } from "node:path";
import { buffer } from "node:stream/consumers";
import { BlixardError } from "#base/errors.ts";
import { formatDuration, formatSize } from "#base/quantity.ts";
import type { Field } from "#kinds/kind.ts";
import type { FieldValue } from "#kinds/spec.ts";
import { MAXIMUM_PEM_LENGTH } from "#model/certificate/pem.ts";
import { describeField } from "#model/vm/vm-field-kinds.ts";
import { textForField } from "#model/secret/secret-value.ts";
import {
  anyText,
  choiceOption,
  converted,
  flag,
  option,
  type OptionDefinition,
  repeated,
  textOption,
} from "./command.ts";
import type { CliIo } from "./io.ts";
import { usageError } from "./usage-error.ts";
import { durationMs, sizeBytes, wholeNumber } from "./values.ts";

/** Its value is undefined if the option is not given. */
export function fieldOption(field: Field, description = describeField(field)): OptionDefinition<FieldValue> {
  const { placeholder } = field;
  const hints = field.short === undefined ? {} : { short: field.short };
  switch (field.kind) {
    case "integer":
      return option(placeholder ?? "N", description, within(field, wholeNumber, String), hints);
    case "size": {
      const parse = within(field, (text) => sizeBytes(text, field), formatSize);
      return option(placeholder ?? "SIZE", description, parse, hints);
    }
    case "duration": {
      const parseTime = within(field, durationMs, formatDuration);
      const parse = (text: string): number => (text === "none" && field.isRemovable === true ? 0 : parseTime(text));
      return option(placeholder ?? "DURATION", description, parse, hints);
    }
    case "text":
      if (field.isFromFile === true) return textOption("FILE", description, { complete: "file" });
      return textOption(placeholder ?? "TEXT", description, hints);
    case "choice":
      return choiceOption(field.choices, description, placeholder === undefined ? {} : { placeholder });
    case "flag":
      return field.default === undefined
        ? converted(choiceOption(["yes", "no"], description), (word) => word && word === "yes")
        : converted(flag(description), (isGiven) => isGiven || undefined);
    case "words":
    case "terms":
      return converted(repeated(placeholder ?? "LABEL", description, anyText, hints), nonEmpty);
  }
}

const MAXIMUM_SECRET_BYTES = 8192;

/** @throws BlixardError FILE_UNUSABLE, USAGE */
export async function readSecretFile(
  { workingDirectory }: CliIo,
  name: string,
  path: string,
  { summary, isPem = false }: Field,
): Promise<string> {
  const maximumBytes = isPem ? MAXIMUM_PEM_LENGTH : MAXIMUM_SECRET_BYTES;
  const stream = createReadStream(resolve(workingDirectory, path), { end: maximumBytes });
  const content = await buffer(stream).catch((cause: unknown) => {
    const hint = `Check its path and its permissions. It must contain ${summary.charAt(0).toLowerCase()}${summary.slice(1)}.`;
    throw new BlixardError("FILE_UNUSABLE", `--${name}: ${path} cannot be read`, { cause, hint });
  });
  if (content.length === 0 || content.length > maximumBytes)
    usageError(
      `--${name}: ${path} is ${content.length === 0 ? "empty" : "too large"}`,
      "Check that it is the right file.",
    );
  return textForField(content, isPem);
}

/** The help of an update names no default, because an absent option keeps its value. */
export function describeWithoutDefault({ summary }: Pick<Field, "summary">): string {
  return `${summary}.`;
}

export function nonEmpty<T>(values: readonly T[]): readonly T[] | undefined {
  return values.length > 0 ? values : undefined;
}

interface Limits {
  readonly minimum: number;
  readonly maximum: number;
}

function within(limits: Limits, parse: (text: string) => number, format: (value: number) => string) {
  return (text: string): number => requireWithin(limits, parse(text), text, format);
}

/** The limits are checked here, too, because the API takes 0 for a value that was not given. */
export function requireWithin(
  { minimum, maximum }: Limits,
  value: number,
  text: string,
  format: (value: number) => string,
): number {
  if (value >= minimum && value <= maximum) return value;
  return usageError(`"${text}" is out of range`, `Use ${format(minimum)} to ${format(maximum)}.`);
}
