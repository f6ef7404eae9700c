/**
 * A command as data: its arguments, options, examples and action. `parse-command-line.ts` derives the parser and the
 * help page, `completion/` the completions, and scripts/generate docs/reference/cli.md.
 */
import { findChoice } from "#config/suggest.ts";
import { findRepeatedKey } from "#model/names.ts";
import { usageError } from "./usage-error.ts";
import type { CommandContext } from "./context.ts";
import type { Successor } from "./io.ts";

/** Source of completions: names from the node or this machine, or files. */
export type CompletionKind =
  | "vm"
  | "image"
  | "template"
  | "node"
  | "logs"
  | "context"
  | "file"
  | "directory"
  | { readonly kind: string };

export interface ArgumentDefinition {
  readonly description: string;
  readonly optional?: boolean;
  /** Takes all remaining words. Only allowed for the last argument. */
  readonly variadic?: boolean;
  /** Its words are a command for the guest, so all but the first may be empty. No other value may be. */
  readonly forGuest?: boolean;
  /** Takes exactly the words after `--`. */
  readonly afterDashes?: boolean;
  readonly values?: readonly string[];
  readonly complete?: CompletionKind;
}

export interface OptionDefinition<T = unknown> {
  readonly description: string;
  /** The letter of the short form. */
  readonly short?: string;
  /** Placeholder for the value in the help. Undefined for a flag. */
  readonly placeholder: string | undefined;
  readonly repeatable: boolean;
  /** An empty value is allowed only where users know its meaning from another tool. */
  readonly mayBeEmpty?: boolean;
  /** It exists only for scripts that were written for another tool. Help and completion leave it out. */
  readonly isHidden?: boolean;
  readonly values?: readonly string[];
  readonly complete?: CompletionKind;
  /** Converts all given values, in order. None is empty, and only a repeatable option has several. @throws BlixardError USAGE */
  parse(texts: readonly string[]): T;
}

export type Arguments = Readonly<Record<string, ArgumentDefinition>>;
export type Options = Readonly<Record<string, OptionDefinition>>;

export type ArgumentValues<A extends Arguments> = {
  readonly [Name in keyof A]: A[Name] extends { readonly variadic: true }
    ? readonly string[]
    : A[Name] extends { readonly optional: true }
      ? string | undefined
      : string;
};
export type OptionValues<O extends Options> = {
  readonly [Name in keyof O]: O[Name] extends OptionDefinition<infer T> ? T : never;
};

/** Command lines by what they do. */
export type Examples = Readonly<Record<string, string>>;

export interface Command<A extends Arguments = Arguments, O extends Options = Options> {
  readonly summary: string;
  /** This is shown below the summary on the help page. */
  readonly description?: string;
  readonly arguments: A;
  readonly options: O;
  readonly examples: Examples;
  /** An argument too many is probably a secret. The error does not repeat it, and has this hint. */
  readonly secretHint?: string;
  /** The command changes nothing, and starts faster because of this: see trace/command-trace.ts. */
  readonly readOnly?: boolean;
  /** Exit code 1 is its answer, as for `diff`. So a refusal has 2. */
  readonly answersWithExitCode?: boolean;
  /** Every failure has exit code 1, as in the tool that it stands in for. */
  readonly hasOneFailureCode?: boolean;
  /** All words from its first argument on are arguments, as in `docker exec web ls -l`. */
  readonly hasOptionsFirst?: boolean;
  /** Ctrl-C or SIGTERM is its normal end. Other commands cannot exit with 0 after a signal. */
  readonly runsUntilSignal?: boolean;
  /** Resolves on success, with an exit code other than 0, or with a program to run. */
  run(
    context: CommandContext,
    argumentValues: ArgumentValues<A>,
    options: OptionValues<O>,
  ): Promise<number | Successor | void>;
}

/** Connects the types of arguments and options with `run`. */
export function defineCommand<O extends Options, const A extends Arguments = Arguments>(
  command: Omit<Command<A, O>, "arguments"> & { readonly arguments?: A },
): Command<A, O> {
  return { arguments: {} as A, ...command };
}

type ValueHints = Pick<OptionDefinition, "short" | "values" | "complete">;

/** `--follow` */
export function flag(description: string, hints: { readonly short?: string } = {}): OptionDefinition<boolean> {
  return { description, ...hints, placeholder: undefined, repeatable: false, parse: (texts) => texts.length > 0 };
}

/** `--image NAME` */
export function option<T>(
  placeholder: string,
  description: string,
  parse: (text: string) => T,
  hints: ValueHints = {},
): OptionDefinition<T | undefined> {
  return {
    description,
    ...hints,
    placeholder,
    repeatable: false,
    parse: ([text]) => (text === undefined ? undefined : parse(text)),
  };
}

/** An option whose value is taken as it is. */
export function textOption(placeholder: string, description: string, hints: ValueHints = {}) {
  return option(placeholder, description, anyText, hints);
}

/** `--publish 8080:80`, any number of times. The values add up. */
export function repeated<T>(
  placeholder: string,
  description: string,
  parse: (text: string) => T,
  hints: ValueHints = {},
): OptionDefinition<T[]> {
  return { description, ...hints, placeholder, repeatable: true, parse: (texts) => texts.map((text) => parse(text)) };
}

/** `--label KEY=VALUE`, once for each key. A second value would replace the first, so it is refused. */
export function repeatedByKey<T>(
  placeholder: string,
  description: string,
  parse: (text: string) => T,
  hints: ValueHints = {},
): OptionDefinition<T[]> {
  const definition = repeated(placeholder, description, parse, hints);
  return {
    ...definition,
    parse(texts) {
      const key = findRepeatedKey(texts);
      if (key !== undefined) usageError(`"${key}" is given twice, with different values`, "Give one value for it.");
      return definition.parse(texts);
    },
  };
}

/** One of several words. */
export function choiceOption<const V extends string>(
  values: readonly V[],
  description: string,
  hints: { readonly short?: string; readonly placeholder?: string } = {},
): OptionDefinition<V | undefined> {
  const { placeholder, ...others } = hints;
  const parse = (text: string): V =>
    findChoice(values, text) ?? usageError(`"${text}" is not one of ${values.join(", ")}`);
  // If the words are too long for the placeholder, the description lists them.
  const described = placeholder === undefined ? description : `${description} One of ${values.join(", ")}.`;
  return option(placeholder ?? values.join("|"), described, parse, { ...others, values });
}

export function anyText(text: string): string {
  return text;
}

/** Converts `onNodeLoss` to `--on-node-loss`. */
export function optionName(property: string): string {
  return property.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

export function shownOptions({ options }: Command): readonly (readonly [string, OptionDefinition])[] {
  return Object.entries(options).filter(([, { isHidden }]) => isHidden !== true);
}

export function converted<T, R>(definition: OptionDefinition<T>, convert: (value: T) => R): OptionDefinition<R> {
  return { ...definition, parse: (texts) => convert(definition.parse(texts)) };
}
