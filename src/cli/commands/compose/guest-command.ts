/** What `compose exec` and `compose run` share: their options, and the command in the guest. */
import { BlixardError } from "#base/errors.ts";
import { splitPair } from "#model/names.ts";
import { flag, type OptionValues, repeated, textOption } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { variableOf } from "../../values.ts";
import { execInGuest, exitCodeOfExec } from "../../vm/vm-exec.ts";
import { locateFiles } from "./locate-files.ts";
import { accepted, type GlobalOptions, refused } from "./options.ts";

export const commandOptions = {
  noTty: flag("Give the command no terminal.", { short: "T" }),
  env: repeated("NAME[=VALUE]", "Set a variable. A name alone takes its value from the shell or .env.", variableOf, {
    short: "e",
  }),
  user: textOption("USER", "Run the command as this user.", { short: "u" }),
  workdir: textOption("DIRECTORY", "Run the command in this directory.", { short: "w" }),
  tty: accepted(flag("Give the command a terminal, also if the output is not one.", { short: "t" })),
  interactive: accepted(flag("The command always gets the input.", { short: "i" })),
  detach: refused("a command ends with the connection that has started it", "Use a job, or end the line with &.", {
    short: "d",
  }),
};

export type CommandOptions = OptionValues<typeof commandOptions> & GlobalOptions;

export interface GuestPlace {
  readonly vm: string;
  /** Empty: the main one. */
  readonly program: string;
}

/** People who know `blixard vm exec` write `--` before the command. */
export function guestWords(command: readonly string[]): readonly string[] {
  return command[0] === "--" ? command.slice(1) : command;
}

/** Resolves with the exit code. */
export async function runInGuest(
  context: CommandContext,
  { vm, program }: GuestPlace,
  words: readonly string[],
  options: CommandOptions,
): Promise<number> {
  const { io } = context;
  const { user = "", workdir: directory = "", noTty, tty } = options;
  const command = { arguments: [...words], environment: variablesOf(context, options), user, directory, program };
  const hasTerminal = !noTty && io.stdin.isTerminal && (tty || io.stdout.isTerminal);
  const outcome = await execInGuest(context, vm, command, hasTerminal);
  if (outcome.kind !== "no-agent") return exitCodeOfExec(outcome, io);
  throw new BlixardError("GUEST_AGENT_MISSING", `${vm} has no guest agent`, { hint: "Use `blixard vm ssh`." });
}

/** As in Compose, the last value counts, and a name that is set nowhere is left out. */
function variablesOf({ io }: CommandContext, options: CommandOptions): Record<string, string> {
  const outer = options.env.every((text) => text.includes("=")) ? {} : locateFiles(options, io.environment).variables;
  const pairs = options.env.flatMap((text) => {
    const [name, value] = splitPair(text) ?? [text, Object.hasOwn(outer, text) ? outer[text] : undefined];
    return value === undefined ? [] : [[name, value] as const];
  });
  return Object.fromEntries(pairs);
}
