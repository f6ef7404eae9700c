/**
 * Runs one command line and returns its exit code.
 *
 *   words → command (command-table.ts) → options (parse-command-line.ts)
 *         → run, with a connection to the node and a trace (run-command.ts)
 *
 * Called by main.ts and by tests. It must load quickly, so each command imports what it needs.
 */
import { BlixardError } from "#base/errors.ts";
import { commandTable, plainCommands } from "./command-table.ts";
import type { NounEntry, VerbEntry } from "./command.ts";
import { exitCodes } from "./failure.ts";
import type { CliIo } from "./io.ts";
import { moveLeadingOptions } from "./leading-options.ts";
import type { OutputFormat } from "./output/printer.ts";
import { parseCommandLine, renderOverview } from "./parse-command-line.ts";
import { reportFailure, runCommand } from "./run-command.ts";
import { suggestCommand, suggestVerb } from "./suggest-command.ts";

/** Never throws. */
export async function runCli(argv: readonly string[], io: CliIo): Promise<number> {
  try {
    return await dispatch(argv, io);
  } catch (error) {
    return reportFailure(error, requestedFormat(argv), io);
  }
}

async function dispatch(argv: readonly string[], io: CliIo): Promise<number> {
  const [first, ...rest] = moveLeadingOptions(argv);
  if (first === undefined || isHelp(first)) return printTopHelp(first === "help" ? rest : [], io);
  if (first === "--version" || first === "version") return printVersion(io);
  if (first === "__complete") return printCompletions(rest, io);
  const plain = own(plainCommands, first);
  if (plain !== undefined) return runVerb(first, plain, rest, io);
  const isComplete = own(commandTable, first) !== undefined && own(commandTable, first)?.hasKinds !== true;
  const nouns = isComplete ? commandTable : await loadAllNouns();
  const noun = own(nouns, first);
  if (noun === undefined)
    throw unknownWord("command", first, suggestCommand(first, nouns, Object.keys(plainCommands)), "blixard");
  return runNoun(first, noun, rest, io);
}

async function loadAllNouns(): Promise<typeof commandTable> {
  return (await import("./all-nouns.ts")).allNouns;
}

async function runNoun(name: string, noun: NounEntry, [verb, ...rest]: readonly string[], io: CliIo): Promise<number> {
  const [next = ""] = rest;
  if (verb === "help" && next !== "") return printTopHelp([name, ...rest], io);
  const isGroup = Object.keys(noun.verbs).some((known) => known.startsWith(`${verb} `));
  if (verb === undefined || isHelp(verb)) {
    await io.stdout.write(await nounHelp(name, noun, io));
    return verb === undefined ? exitCodes.usage : exitCodes.done;
  }
  if (isGroup && (next === "" || isHelp(next))) {
    await io.stdout.write(groupHelp(`${name} ${verb}`, noun, verb, io));
    return next === "" ? exitCodes.usage : exitCodes.done;
  }
  const longer = own(noun.verbs, `${verb} ${next}`);
  if (longer !== undefined) return runVerb(`${name} ${verb} ${next}`, longer, rest.slice(1), io);
  const entry = own(noun.verbs, verb);
  if (entry !== undefined) return runVerb(`${name} ${verb}`, entry, rest, io);
  const typed = isGroup ? `${verb} ${next}`.trim() : verb;
  throw unknownWord(`verb of ${name}`, typed, suggestVerb(typed, Object.keys(noun.verbs)), `blixard ${name}`);
}

function isHelp(word: string): boolean {
  return word === "-h" || word === "--help" || word === "help";
}

async function runVerb(name: string, entry: VerbEntry, argv: readonly string[], io: CliIo): Promise<number> {
  const command = await entry.load();
  const line = parseCommandLine(name, entry.summary, command, argv, io.stdout.columns);
  if (line.kind === "help") {
    await io.stdout.write(line.text);
    return exitCodes.done;
  }
  return runCommand(name, command, line.argumentValues, line.options, io);
}

function unknownWord(kind: string, word: string, suggestion: string | undefined, scope: string): BlixardError {
  const help = `\`${scope} --help\` lists all commands`;
  const shown = word.slice(0, 60);
  return new BlixardError("USAGE", `there is no ${kind} "${shown}"`, {
    hint: suggestion === undefined ? `${help}.` : `Did you mean \`${scope} ${suggestion}\`? ${help}.`,
  });
}

function own<T>(table: Readonly<Record<string, T>>, key: string): T | undefined {
  return Object.hasOwn(table, key) ? table[key] : undefined;
}

async function printTopHelp(words: readonly string[], io: CliIo): Promise<number> {
  // A command has up to three words. What else was typed must not run it.
  const command = words.filter((word) => !word.startsWith("-")).slice(0, 3);
  if (command.length > 0) return dispatch([...command, "--help"], io);
  const { topExamples, topDescription } = await import("./overview.ts");
  const entries = Object.entries({ ...(await loadAllNouns()), ...plainCommands });
  await io.stdout.write(renderOverview("blixard", topDescription, entries, topExamples, io.stdout.columns));
  return exitCodes.done;
}

async function nounHelp(name: string, noun: NounEntry, io: CliIo): Promise<string> {
  const { nounExamples } = await import("./overview.ts");
  const entries = Object.entries(noun.verbs);
  const examples = own(nounExamples, name) ?? [];
  return renderOverview(`blixard ${name}`, `Commands for ${noun.summary}.`, entries, examples, io.stdout.columns);
}

/** @param group the first word of several verbs, such as `token` */
function groupHelp(name: string, noun: NounEntry, group: string, io: CliIo): string {
  const entries = Object.entries(noun.verbs)
    .filter(([verb]) => verb.startsWith(`${group} `))
    .map(([verb, entry]) => [verb.slice(group.length + 1), entry] as const);
  return renderOverview(`blixard ${name}`, `Commands for ${noun.summary}.`, entries, [], io.stdout.columns);
}

async function printVersion(io: CliIo): Promise<number> {
  const { version } = await import("./version.ts");
  await io.stdout.write(`blixard ${version}\n`);
  return exitCodes.done;
}

async function printCompletions(words: readonly string[], io: CliIo): Promise<number> {
  const { completeWords } = await import("./completion/complete.ts");
  const { createNameLookup } = await import("./completion/name-lookup.ts");
  const candidates = await completeWords(words, createNameLookup(io));
  if (candidates.length > 0) await io.stdout.write(`${candidates.join("\n")}\n`);
  return exitCodes.done;
}

/** The command line may be invalid, so this only looks for the option. */
function requestedFormat(argv: readonly string[]): OutputFormat {
  const isJson = argv.some(
    (word, index) =>
      /^(-o=?|--output=)json$/.test(word) || (/^(-o|--output)$/.test(word) && argv[index + 1] === "json"),
  );
  return isJson ? "json" : "table";
}
