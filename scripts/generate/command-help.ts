/** The help of every command as data, for the reference and the manual page. */
import { allCommands, firstWords } from "#cli/all-commands.ts";
import { type Command, type Examples, type OptionDefinition, optionName, shownOptions } from "#cli/command.ts";

export type Input = readonly [form: string, meaning: string];

export interface CommandHelp {
  /** For example `vm create`. */
  readonly name: string;
  /** The summary, then the description. */
  readonly text: string;
  readonly usage: string;
  /** Arguments, then its own options. */
  readonly inputs: readonly Input[];
  /** The long names of the common options that it takes, such as `--project`. */
  readonly commonOptionNames: readonly string[];
  readonly examples: Examples;
}

export interface Help {
  readonly commonOptions: readonly Input[];
  readonly commands: readonly CommandHelp[];
}

/** An option is described once if at least this many commands have it, with the same form and the same meaning. */
const COMMON_FROM_COMMANDS = 15;

export async function describeCommands(): Promise<Help> {
  const entries = firstWords.flatMap((word) =>
    Object.entries(allCommands).filter(([name]) => name.split(" ")[0] === word),
  );
  const commands = await Promise.all(entries.map(async ([name, load]) => [name, await load()] as const));
  const options = commands.flatMap(([, command]) => shownOptions(command).map(describeOption));
  const commonOptions = [...Map.groupBy(options, String).values()]
    .filter(({ length }) => length >= COMMON_FROM_COMMANDS)
    .flatMap((equal) => equal.slice(0, 1));
  return { commonOptions, commands: commands.map(([name, command]) => describeCommand(name, command, commonOptions)) };
}

function describeCommand(name: string, command: Command, commonOptions: readonly Input[]): CommandHelp {
  const { common = [], own = [] } = Object.groupBy(shownOptions(command), (option) =>
    commonOptions.map(String).includes(String(describeOption(option))) ? "common" : "own",
  );
  const { summary } = command;
  const words = Object.entries(command.arguments).map(([argument, { optional, variadic, values }]) => {
    const word = values?.join("|") ?? optionName(argument).toUpperCase();
    const placeholder = variadic === true ? `${word}…` : word;
    return optional === true ? `[${placeholder}]` : placeholder;
  });
  return {
    name,
    text: command.description === undefined ? summary : `${summary} ${command.description}`,
    usage: ["blixard", name, ...words, ...(Object.keys(command.options).length === 0 ? [] : ["[options]"])].join(" "),
    inputs: [
      ...Object.entries(command.arguments).map(
        ([argument, { description }]) => [optionName(argument).toUpperCase(), description] as const,
      ),
      ...own.map(describeOption),
    ],
    commonOptionNames: common.map(([option]) => `--${optionName(option)}`),
    examples: command.examples,
  };
}

function describeOption([name, definition]: readonly [string, OptionDefinition]): Input {
  const { short, placeholder, description, repeatable } = definition;
  return [
    `${short === undefined ? "" : `-${short}, `}--${optionName(name)}${placeholder === undefined ? "" : ` ${placeholder}`}`,
    repeatable ? `${description} May be repeated.` : description,
  ];
}
