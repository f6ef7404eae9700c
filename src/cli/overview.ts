/** The help pages that list commands. */
import { allCommands, firstWords, nouns, verbsAfter } from "./all-commands.ts";
import { findCommand } from "./command-table.ts";
import type { Examples } from "./command.ts";
import { exitCodes } from "./failure.ts";
import type { CliIo } from "./io.ts";
import { renderOverview } from "./parse-command-line.ts";
import { refuseUnknownCommand } from "./suggest-command.ts";

export const topDescription =
  "Blixard runs microVMs on one machine or many, and shows why everything is in the state it is in.\n\n" +
  "Exit codes: 0 success, 1 request refused, 2 wrong usage or configuration, 3 internal error or node unreachable, 4 timed out while waiting.";

export const topExamples: Examples = {
  "Run a node in the foreground": "blixard node run",
  "Create a microVM and wait until its guest is ready": "blixard vm create web --image demo --publish 8080:80 --wait",
  "See which steps took how long": "blixard vm trace web",
  "See all of it in your browser": "blixard ui",
};

const nounExamples: Readonly<Record<string, Examples>> = {
  vm: {
    "Create a VM": "blixard vm create web --image demo --wait",
    "See the reason for its state": "blixard vm get web",
  },
  compose: {
    "Start the stack of this folder": "blixard compose up -d",
    "Choose the files and the name before the verb": "blixard compose -f compose.yaml -f prod.yaml -p shop ps",
  },
  explain: { "See why it is on its node": "blixard explain vm web" },
  image: { "Import a well-known image": "blixard image import debian-13" },
  node: { "Run a node": "blixard node run --config blixard.toml" },
  cluster: {
    "See which node is the leader": "blixard cluster status",
    "Invite a machine": "blixard cluster token create",
  },
  access: { "Let Ada manage the cluster": "blixard access create ada --role admin" },
  context: { "Switch to another cluster": "blixard context use staging" },
  config: { "Find all mistakes at once": "blixard config check blixard.toml" },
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
  const examples = noun === undefined ? topExamples : (nounExamples[name] ?? {});
  await stdout.write(renderOverview(`blixard ${name}`.trim(), description, entries, examples, stdout.columns));
  return noun !== undefined && helpIndex === -1 ? exitCodes.usage : exitCodes.done;
}
