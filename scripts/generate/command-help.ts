/** The help of every command as data, for the reference and the manual page. */
import { allCommands, firstWords } from "#cli/all-commands.ts";
import { type Command, type Examples, type OptionDefinition, optionName } from "#cli/command.ts";

export interface CommandHelp {
  /** For example `vm create`. */
  readonly name: string;
  /** The summary, then the description. */
  readonly text: string;
  readonly usage: string;
  /** Arguments, then options. */
  readonly inputs: readonly (readonly [form: string, meaning: string])[];
  readonly examples: Examples;
}

export function describeCommands(): Promise<CommandHelp[]> {
  const entries = firstWords.flatMap((word) =>
    Object.entries(allCommands).filter(([name]) => name.split(" ")[0] === word),
  );
  return Promise.all(entries.map(async ([name, load]) => describeCommand(name, await load())));
}

function describeCommand(name: string, command: Command): CommandHelp {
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
      ...Object.entries(command.options).map(([option, definition]) => describeOption(option, definition)),
    ],
    examples: command.examples,
  };
}

function describeOption(name: string, definition: OptionDefinition): readonly [string, string] {
  const { short, placeholder, description, repeatable } = definition;
  return [
    `${short === undefined ? "" : `-${short}, `}--${optionName(name)}${placeholder === undefined ? "" : ` ${placeholder}`}`,
    repeatable ? `${description} May be repeated.` : description,
  ];
}
