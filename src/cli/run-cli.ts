/**
 * Runs one command line and returns its exit code.
 *
 *   words → command (command-table.ts) → options (parse-command-line.ts)
 *         → run, with a connection to the node and a trace (run-command.ts)
 *
 * Called by main.ts and by tests. It must load quickly, so each command imports what it needs.
 */
import { commandTable, findCommand } from "./command-table.ts";
import { exitCodes } from "./failure.ts";
import type { CliIo } from "./io.ts";
import { moveLeadingOptions } from "./leading-options.ts";
import type { OutputFormat } from "./output/printer.ts";
import { parseCommandLine } from "./parse-command-line.ts";
import { reportFailure, runCommand } from "./run-command.ts";

/** Never throws. */
export async function runCli(argv: readonly string[], io: CliIo): Promise<number> {
  try {
    return await dispatch(argv, io);
  } catch (error) {
    return reportFailure(error, requestedFormat(argv), io);
  }
}

async function dispatch(argv: readonly string[], io: CliIo): Promise<number> {
  const words = moveLeadingOptions(argv);
  if (words[0] === "--version" || words[0] === "version") return printVersion(io);
  if (words[0] === "__complete") return printCompletions(words.slice(1), io);
  let found = await findCommand(commandTable, words);
  found ??= await findCommand((await import("./all-commands.ts")).allCommands, words);
  if (found === undefined) return printHelp(words, io);
  const { name, command, rest } = found;
  const line = parseCommandLine(name, command, rest, io.stdout.columns);
  if (line.kind === "run") return runCommand(name, command, line, io);
  await io.stdout.write(line.text);
  return exitCodes.done;
}

/** `help` may come before any word of a command. What else was typed must not run that command. */
async function printHelp(words: readonly string[], io: CliIo): Promise<number> {
  if (!words.includes("help")) return (await import("./overview.ts")).printOverview(words, io);
  return dispatch([...words.filter((word) => word !== "help" && !word.startsWith("-")), "--help"], io);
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
