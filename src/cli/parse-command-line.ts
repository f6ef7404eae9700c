/**
 * The only file that uses commander. Converts command data to a parser and help pages. It neither exits nor prints; a
 * wrong command line is a BlixardError USAGE.
 *
 * Unless it asks for one, no command gets an empty value, which usually is a variable that was not set: the API would
 * take it for "all" or for the default. And no value is dropped: an option that is given twice adds up, or is refused.
 */
import { Argument, Command as Parser, CommanderError, Option } from "commander";
import { suggest } from "#config/suggest.ts";
import { BlixardError, unlessThrown } from "#base/errors.ts";
import { type ArgumentDefinition, type Command, type Examples, type OptionDefinition, optionName } from "./command.ts";
import { usageError } from "./usage-error.ts";

export interface LineToRun {
  readonly kind: "run";
  readonly argumentValues: Readonly<Record<string, ArgumentValue>>;
  readonly options: Readonly<Record<string, unknown>>;
}

type ParsedLine = LineToRun | { readonly kind: "help"; readonly text: string };

/** Several words for a variadic argument. */
export type ArgumentValue = string | readonly string[] | undefined;

/** @throws BlixardError USAGE */
export function parseCommandLine(
  name: string,
  command: Command,
  words: readonly string[],
  columns: number,
): ParsedLine {
  const argv = command.hasOptionsFirst === true ? withDashes(command, words) : words;
  const parser = createParser(`blixard ${name}`, command, columns);
  const dashes = argv.includes("--") ? argv.indexOf("--") : argv.length;
  const own = argv.slice(0, dashes);
  if (own.includes("-h") || own.includes("--help")) return { kind: "help", text: helpPage(parser, command.examples) };
  const takesRest = Object.values(command.arguments).some(({ afterDashes }) => afterDashes);
  try {
    parser.parse(takesRest ? own : argv, { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError) throw usageOf(error, name, command);
    throw error;
  }
  const given: Readonly<Record<string, string[] | true | undefined>> = parser.opts();
  const options = Object.entries(command.options).map(([property, definition]) => [
    property,
    readOption(property, definition, given[property]),
  ]);
  const argumentValues = Object.entries(command.arguments).map(([property, { afterDashes }], index) => {
    const value = parser.processedArgs[index] as ArgumentValue;
    if (afterDashes !== true) return [property, value];
    if (value?.[0] !== undefined)
      usageError(
        `"${value[0]}" is one word too many`,
        "Use an option, such as --image, or write a command after `--`.",
      );
    return [property, argv.slice(dashes + 1)];
  });
  checkValues(command, Object.fromEntries(argumentValues));
  return { kind: "run", argumentValues: Object.fromEntries(argumentValues), options: Object.fromEntries(options) };
}

/** Puts `--` in front of the first argument. */
function withDashes(command: Command, words: readonly string[]): readonly string[] {
  // The real parse reports what is wrong with the options.
  const found = unlessThrown(() =>
    createParser("", command, 0)
      .passThroughOptions()
      .parseOptions([...words]),
  );
  if (found === undefined || found.operands.length === 0) return words;
  const options = words.slice(0, -found.operands.length);
  return options.at(-1) === "--" ? words : [...options, "--", ...found.operands];
}

/** Help page of `blixard` or of one noun. */
export function renderOverview(
  name: string,
  description: string,
  entries: Iterable<readonly [words: string, summary: string]>,
  examples: Examples,
  columns: number,
): string {
  const parser = new Parser(name)
    .description(description)
    .usage(name === "blixard" ? "<noun> <verb> [options]" : "<verb> [options]");
  parser.configureHelp({ helpWidth: columns }).helpCommand(false).helpOption("-h, --help", "show this help");
  if (name === "blixard") parser.option("--version", "print the version");
  for (const [words, summary] of entries) {
    // `parser.command(name)` would take the second word of `token create` for an argument.
    parser.addCommand(new Parser(words).summary(summary).helpOption(false));
  }
  return helpPage(parser, examples);
}

function createParser(name: string, command: Command, columns: number): Parser {
  const parser = new Parser(name)
    .description([command.summary, command.description].filter(Boolean).join("\n\n"))
    .exitOverride()
    .configureHelp({ helpWidth: columns })
    .helpOption("-h, --help", "show this help");
  parser.configureOutput({ writeOut: () => {}, writeErr: () => {}, outputError: () => {} });
  for (const [property, definition] of Object.entries(command.arguments))
    parser.addArgument(createArgument(property, definition));
  for (const [property, definition] of Object.entries(command.options))
    parser.addOption(createOption(property, definition));
  return parser;
}

function createArgument(property: string, { description, optional, variadic, values }: ArgumentDefinition): Argument {
  const placeholder = `${values?.join("|") ?? optionName(property)}${variadic === true ? "..." : ""}`;
  return new Argument(optional === true ? `[${placeholder}]` : `<${placeholder}>`, description);
}

function createOption(property: string, definition: OptionDefinition): Option {
  const { short, placeholder, description, repeatable, isHidden = false } = definition;
  const long = `--${optionName(property)}`;
  const flags = short === undefined ? long : `-${short}, ${long}`;
  const option = new Option(
    placeholder === undefined ? flags : `${flags} <${placeholder}>`,
    repeatable ? `${description} (may be repeated)` : description,
  );
  option.hideHelp(isHidden);
  option.attributeName = () => property;
  // `--no-encryption` is a flag like any other.
  option.negate = false;
  // All values are collected as text; the option's definition converts them together.
  if (placeholder !== undefined)
    option.argParser((text: string, previous: readonly string[] | undefined) => [...(previous ?? []), text]);
  return option;
}

const EMPTY_HINT = "If it comes from a variable, check that the variable is set.";

function isEmpty(text: string): boolean {
  return text.trim() === "";
}

function readOption(
  property: string,
  definition: OptionDefinition,
  given: readonly string[] | true | undefined,
): unknown {
  const texts = given === undefined ? [] : given === true ? ["true"] : given;
  try {
    if (definition.mayBeEmpty !== true && texts.some(isEmpty)) usageError("the value is empty", EMPTY_HINT);
    if (definition.repeatable) return definition.parse(texts);
    if (new Set(texts).size > 1) usageError("it is given twice, with different values", "Give it once.");
    return definition.parse(texts.slice(0, 1));
  } catch (error) {
    if (!(error instanceof BlixardError) || error.code !== "USAGE") throw error;
    const hint = error.hint ?? `It takes ${definition.placeholder ?? "no value"}.`;
    throw new BlixardError("USAGE", `--${optionName(property)}: ${error.message}`, { hint });
  }
}

function checkValues(command: Command, values: Readonly<Record<string, ArgumentValue>>): void {
  for (const [property, { values: allowed, forGuest }] of Object.entries(command.arguments)) {
    const value = values[property];
    const words = [value ?? []].flat();
    if ((forGuest === true ? words.slice(0, 1) : words).some(isEmpty))
      usageError(`the argument <${optionName(property)}> is empty`, EMPTY_HINT);
    if (allowed === undefined || typeof value !== "string" || allowed.includes(value)) continue;
    const suggestion = suggest(value, allowed);
    usageError(
      `"${value}" is not one of ${allowed.join(", ")}`,
      suggestion === undefined ? undefined : `Did you mean ${suggestion}?`,
    );
  }
}

function usageOf(error: CommanderError, name: string, command: Command): BlixardError {
  if (error.code === "commander.excessArguments" && command.secretHint !== undefined)
    return new BlixardError("USAGE", "a secret's value cannot be an argument", { hint: command.secretHint });
  const message = error.message.replace(/^error: /, "").split("\n", 1)[0] ?? error.code;
  const unknown = error.code === "commander.unknownOption" ? /'--?([^'=]+)/.exec(message)?.[1] : undefined;
  const suggestion = unknown === undefined ? undefined : suggest(unknown, Object.keys(command.options).map(optionName));
  const help = `\`blixard ${name} --help\` shows its arguments and options`;
  const needsDashes =
    command.hasOptionsFirst !== true && Object.values(command.arguments).some(({ forGuest }) => forGuest);
  const isForGuest = unknown !== undefined && needsDashes;
  let hint = isForGuest ? `${help}. Options of a command for the VM come after \`--\`.` : `${help}.`;
  if (suggestion !== undefined) hint = `Did you mean --${suggestion}? ${help}.`;
  return new BlixardError("USAGE", message.replace(/\.$/, ""), { hint });
}

function helpPage(parser: Parser, examples: Examples): string {
  const shown = Object.entries(examples).map(([explanation, command]) => `  # ${explanation}\n  ${command}\n`);
  return `${parser.helpInformation()}${shown.length === 0 ? "" : `\nExamples:\n${shown.join("\n")}`}`;
}
