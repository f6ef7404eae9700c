/**
 * Completes a command line. The shells' scripts call `blixard __complete WORDS…`, where the last word is the one being
 * typed. Names of VMs, images and nodes come from the node, with a short timeout.
 */
import { allCommands, firstWords, verbsAfter } from "../all-commands.ts";
import { findCommand } from "../command-table.ts";
import { type Command, type OptionDefinition, optionName, shownOptions } from "../command.ts";
import { moveLeadingOptions } from "../leading-options.ts";
import type { NameLookup } from "./name-lookup.ts";

/** Tells the shell to complete files or directories. */
export const FILES = ":files";
const DIRECTORIES = ":directories";

/** Returns candidates that begin with the last word, or `FILES` or `DIRECTORIES`. Never fails. */
export async function completeWords(words: readonly string[], lookUp: NameLookup): Promise<readonly string[]> {
  const typed = words.at(-1) ?? "";
  const before = moveLeadingOptions(words.slice(words[0] === "help" ? 1 : 0, -1));
  if (before.length === 0) return matching(typed, [...firstWords, "--help", "--version"]);
  const found = await findCommand(allCommands, before);
  if (found !== undefined) return completeCommand(found.command, found.rest, typed, lookUp);
  const next = new Set(verbsAfter(before).flatMap((verb) => verb.split(" ", 1)));
  if (before.length === 1 && next.size > 0) next.add("--help");
  return matching(typed, [...next]);
}

async function completeCommand(
  command: Command,
  given: readonly string[],
  typed: string,
  lookUp: NameLookup,
): Promise<readonly string[]> {
  const previous = given.at(-1);
  const awaiting = previous === undefined ? undefined : findOption(command, previous);
  if (awaiting?.placeholder !== undefined) return completeValue(awaiting, typed, given, lookUp);
  if (typed.startsWith("-")) {
    const equals = typed.indexOf("=");
    const option = equals === -1 ? undefined : findOption(command, typed.slice(0, equals));
    if (option === undefined)
      return matching(typed, [...shownOptions(command).map(([name]) => `--${optionName(name)}`), "--help"]);
    const values = await completeValue(option, typed.slice(equals + 1), given, lookUp);
    return values.map((value) => (value.startsWith(":") ? value : `${typed.slice(0, equals)}=${value}`));
  }
  const known = Object.values(command.arguments);
  const last = known.at(-1);
  const argument = known[countArguments(command, given)] ?? (last?.variadic === true ? last : undefined);
  return argument === undefined ? [] : completeValue(argument, typed, given, lookUp);
}

function findOption(command: Command, word: string): OptionDefinition | undefined {
  return Object.entries(command.options).find(
    ([name, { short }]) => word === `--${optionName(name)}` || (short !== undefined && word === `-${short}`),
  )?.[1];
}

/** Number of words that are arguments, not options or their values. */
function countArguments(command: Command, given: readonly string[]): number {
  return given.filter((word, index) => {
    const before = given[index - 1];
    const isValue = before !== undefined && findOption(command, before)?.placeholder !== undefined;
    return !word.startsWith("-") && !isValue;
  }).length;
}

async function completeValue(
  { values, complete }: Pick<OptionDefinition, "values" | "complete">,
  typed: string,
  given: readonly string[],
  lookUp: NameLookup,
): Promise<readonly string[]> {
  if (values !== undefined) return matching(typed, values);
  if (complete === undefined) return [];
  if (complete === "file") return [FILES];
  if (complete === "directory") return [DIRECTORIES];
  return matching(typed, await lookUp(complete, given));
}

function matching(typed: string, candidates: readonly string[]): readonly string[] {
  return candidates.filter((candidate) => candidate.startsWith(typed));
}
