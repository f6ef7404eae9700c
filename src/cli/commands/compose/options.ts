/** What all commands of `blixard compose` share. Source of the names: the reference of docker/compose. */
import { BlixardError } from "#base/errors.ts";
import { suggest } from "#config/suggest.ts";
import {
  anyText,
  type Arguments,
  choiceOption,
  type Command,
  flag,
  option,
  type OptionDefinition,
  type Options,
  type OptionValues,
  repeated,
  textOption,
} from "../../command.ts";
import { composeOptions } from "../../compose/find-files.ts";
import { connectionOptions } from "../../node-options.ts";
import { usageError } from "../../usage-error.ts";
import { wholeNumber } from "../../values.ts";

/** An option of Compose that changes nothing here, or only how progress looks. */
export function accepted<T>(definition: OptionDefinition<T>): OptionDefinition<T> {
  return { ...definition, isHidden: true };
}

/** An option of Compose that cannot work. Ignoring it would give another result than the script expects. */
export function refused(
  reason: string,
  hint: string,
  form: { readonly short?: string; readonly placeholder?: string } = {},
): OptionDefinition<undefined> {
  const parse = (texts: readonly string[]) => (texts.length === 0 ? undefined : usageError(reason, hint));
  return { description: hint, placeholder: undefined, ...form, repeatable: false, isHidden: true, parse };
}

const globalOptions = {
  file: repeated(
    "PATH",
    "Compose file, also as -f before the verb (default: those of COMPOSE_FILE, or of this folder or the nearest one above it).",
    anyText,
    { complete: "file" },
  ),
  projectDirectory: textOption("DIRECTORY", "Relative paths begin here (default: the folder of the first file).", {
    complete: "directory",
  }),
  ...composeOptions,
  projectName: textOption("NAME", "Name of the stack, also as -p before the verb (default: as in Compose)."),
  ansi: accepted(choiceOption(["never", "always", "auto"], "When to use colours.")),
  noAnsi: accepted(flag("Use no colours.")),
  progress: accepted(choiceOption(["auto", "tty", "plain", "quiet"], "Progress is always plain text.")),
  parallel: accepted(textOption("NUMBER", "The cluster decides how much it does at once.")),
  compatibility: accepted(flag("The keys under `deploy` always count.")),
  verbose: accepted(flag("It has no effect in Compose either.")),
  allResources: refused("only what a service uses is created", "Declare other objects under x-blixard."),
  dryRun: refused("no command of Compose is simulated", "`blixard diff` shows what `up` would change."),
  ...connectionOptions,
};

export type GlobalOptions = OptionValues<typeof globalOptions>;

type WithGlobals<O> = O & typeof globalOptions;

export function defineComposeCommand<O extends Options, const A extends Arguments = Arguments>(
  command: Omit<Command<A, WithGlobals<O>>, "arguments" | "options"> & { readonly arguments?: A; readonly options: O },
): Command<A, WithGlobals<O>> {
  const options = { ...command.options, ...globalOptions };
  return { arguments: {} as A, ...command, options, hasOneFailureCode: true };
}

export const serviceArgument = { description: "Name of the service, as in the file." } as const;

export const servicesArgument = {
  description: "Names of services, as in the file (default: all).",
  optional: true,
  variadic: true,
} as const;

export const indexOption = option(
  "NUMBER",
  "Choose this replica. They count from 1, in the order of `ps`.",
  wholeNumber,
);

function secondsAsMs(text: string): number {
  return wholeNumber(text) * 1000;
}

export const stopTimeoutOption = option(
  "SECONDS",
  "A program always gets its stop_grace_period to end, so a longer time is refused.",
  secondsAsMs,
  { short: "t" },
);

/** As in Compose, 0 means no limit. */
export const waitTimeoutOption = option(
  "SECONDS",
  "Fail after this time. The work continues.",
  (text) => secondsAsMs(text) || undefined,
);

/** Variables such as COMPOSE_REMOVE_ORPHANS are read so. */
export function isTrue(value: string | undefined): boolean {
  return /^(?:1|t|true|y)$/i.test(value?.trim() ?? "");
}

export function parseScale(text: string): readonly [service: string, count: number] {
  const [, name, count] = /^([^=]+)=(\d{1,9})$/.exec(text) ?? [];
  return name === undefined
    ? usageError(`"${text}" is not SERVICE=NUMBER`, "Write it like web=3.")
    : [name, Number(count)];
}

export function noSuchService(name: string, known: readonly string[]): BlixardError {
  const similar = suggest(name, known);
  const hint =
    similar === undefined
      ? "`blixard compose ps --all --services` lists those that exist."
      : `Did you mean ${similar}?`;
  return new BlixardError("SERVICE_NOT_FOUND", `no such service: ${name}`, { hint });
}
