/** The help pages that list commands. */
import { allCommands, firstWords, nouns, verbsAfter } from "./all-commands.ts";
import { findCommand } from "./command-table.ts";
import type { Example } from "./command.ts";
import { exitCodes } from "./failure.ts";
import type { CliIo } from "./io.ts";
import { renderOverview } from "./parse-command-line.ts";
import { refuseUnknownCommand } from "./suggest-command.ts";

export const topDescription =
  "Blixard runs microVMs on one machine or many, and shows why everything is in the state it is in.\n\n" +
  "Exit codes: 0 success, 1 request refused, 2 wrong usage or configuration, 3 internal error or node unreachable, 4 timed out while waiting.";

export const topExamples: readonly Example[] = [
  { command: "blixard node run", explanation: "Run a node in the foreground" },
  {
    command: "blixard vm create web --image demo --publish 8080:80 --wait",
    explanation: "Create a microVM and wait until its guest is ready",
  },
  { command: "blixard vm trace web", explanation: "See which steps took how long" },
  { command: "blixard ui", explanation: "See all of it in your browser" },
];

const nounExamples: Readonly<Record<string, readonly Example[]>> = {
  vm: [
    { command: "blixard vm create web --image demo --wait", explanation: "Create a VM" },
    { command: "blixard vm get web", explanation: "See the reason for its state" },
  ],
  explain: [{ command: "blixard explain vm web", explanation: "See why it is on its node" }],
  image: [{ command: "blixard image import debian-13", explanation: "Import a well-known image" }],
  node: [{ command: "blixard node run --config blixard.toml", explanation: "Run a node" }],
  cluster: [
    { command: "blixard cluster status", explanation: "See which node is the leader" },
    { command: "blixard cluster token create", explanation: "Invite a machine" },
  ],
  access: [{ command: "blixard access create ada --role admin", explanation: "Let Ada manage the cluster" }],
  context: [{ command: "blixard context use staging", explanation: "Switch to another cluster" }],
  config: [{ command: "blixard config check blixard.toml", explanation: "Find all mistakes at once" }],
};

/** Lists the commands that begin with these words. @throws BlixardError USAGE if there are none */
export async function printOverview(typed: readonly string[], { stdout }: CliIo): Promise<number> {
  const helpIndex = typed.findIndex((word) => word === "-h" || word === "--help");
  const words = helpIndex === -1 ? typed : typed.slice(0, helpIndex);
  const name = words.join(" ");
  const [noun] = words;
  const choices = noun === undefined ? firstWords : verbsAfter(words);
  if (choices.length === 0) refuseUnknownCommand(words);
  const entries = await Array.fromAsync(choices, async (choice) => {
    const found = await findCommand(allCommands, [...words, choice]);
    return [choice, found?.command.summary ?? nouns[choice] ?? ""] as const;
  });
  const description = noun === undefined ? topDescription : `Commands for ${nouns[noun]}.`;
  const examples = noun === undefined ? topExamples : (nounExamples[name] ?? []);
  await stdout.write(renderOverview(`blixard ${name}`.trim(), description, entries, examples, stdout.columns));
  return noun !== undefined && helpIndex === -1 ? exitCodes.usage : exitCodes.done;
}
