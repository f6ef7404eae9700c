/** Suggests a command for words that do not exist: mistyped ones, and those of similar tools. */
import { suggest } from "#config/suggest.ts";
import type { NounEntry } from "./command.ts";

/** What docker, kubectl, virsh, incus, multipass and others call these verbs. */
const OTHER_WORDS: Readonly<Record<string, readonly string[]>> = {
  create: ["add", "launch", "new", "run", "up"],
  delete: ["destroy", "remove", "rm", "undefine"],
  get: ["describe", "info", "inspect", "show", "status"],
  import: ["pull"],
  list: ["ls", "ps"],
  logs: ["log"],
  resume: ["unpause"],
  ssh: ["shell"],
  status: ["info", "show"],
  stop: ["kill", "shutdown"],
  watch: ["top"],
};

export function suggestVerb(word: string, verbs: readonly string[]): string | undefined {
  return verbs.find((verb) => OTHER_WORDS[verb]?.includes(word)) ?? suggest(word, verbs);
}

/** The first word of a command line may be a verb without its noun, most likely one of `vm`, or a mistyped noun. */
export function suggestCommand(
  word: string,
  nouns: Readonly<Record<string, NounEntry>>,
  others: readonly string[],
): string | undefined {
  const commands = Object.entries(nouns).flatMap(([noun, { verbs }]) =>
    Object.keys(verbs).map((verb) => ({ noun, verb })),
  );
  const meant =
    commands.find(({ verb }) => verb === word) ?? commands.find(({ verb }) => OTHER_WORDS[verb]?.includes(word));
  return meant === undefined ? suggest(word, [...Object.keys(nouns), ...others]) : `${meant.noun} ${meant.verb}`;
}
