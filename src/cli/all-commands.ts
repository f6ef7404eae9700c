/** The table of commands together with those of all kinds. It loads the kinds, so other commands start without it. */
import { allKinds } from "#kinds/all-kinds.ts";
import { type Kind, nounOf } from "#kinds/kind.ts";
import { type CommandTable, commandTable } from "./command-table.ts";
import { explainCommand, objectCommands } from "./commands/object-commands.ts";

/** The commands of a kind with two words join the noun that is its first word. */
const kindsWithNoun = allKinds.filter(({ name }) => !name.includes("-"));

/** The summary of each noun, in the order of the help. */
export const nouns: Readonly<Record<string, string>> = {
  vm: "virtual machines",
  compose: "stacks of Compose files, as with docker compose",
  backup: "backups of VMs, their targets and their policies",
  ...Object.fromEntries(kindsWithNoun.map(({ name, summary }) => [name, summary])),
  explain: "why VMs and nodes are as they are",
  trace: "requests and operations, step by step",
  image: "images that VMs boot from",
  template: "saved guests from which VMs continue",
  trash: "what can be restored: deleted VMs, volumes and secrets, older data, orphans",
  node: "machines that run VMs",
  guardian: "the process that runs a node's guests",
  cluster: "the cluster and its consensus",
  access: "people who may use the cluster",
  context: "clusters that this machine has logged in to",
  telemetry: "metrics, traces and logs of a node",
  config: "a node's configuration",
};

/** The verbs of a noun are in the order of its help. The table may replace one of the usual verbs of a kind. */
export const allCommands: CommandTable = Object.fromEntries([
  ...kindsWithNoun.flatMap(commandsOf),
  ...Object.entries(commandTable),
  ...allKinds
    .filter((kind) => !kindsWithNoun.includes(kind))
    .flatMap(commandsOf)
    .filter(([name]) => !(name in commandTable)),
  ...allKinds
    .filter(({ name }) => !(`explain ${name}` in commandTable))
    .map((kind) => [`explain ${kind.name}`, async () => explainCommand(kind)] as const),
]);

/** The words with which a command line can begin: the nouns, and the commands that have no verb. */
export const firstWords = [...Object.keys(nouns), ...Object.keys(commandTable).filter((name) => !name.includes(" "))];

/** Returns the rest of each name that begins with these words. For `vm snapshot`, one of them is `create`. */
export function verbsAfter(words: readonly string[]): readonly string[] {
  const start = `${words.join(" ")} `;
  return Object.keys(allCommands).flatMap((name) => (name.startsWith(start) ? name.slice(start.length) : []));
}

function commandsOf(kind: Kind) {
  const noun = nounOf(kind.name);
  return Object.entries(objectCommands).map(([verb, define]) => [`${noun} ${verb}`, async () => define(kind)] as const);
}
