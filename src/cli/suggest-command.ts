/** Suggests a command for words that do not exist: mistyped ones, and those of similar tools. */
import { suggest } from "#config/suggest.ts";
import { logSourceKinds } from "#model/log/log-query.ts";
import { firstWords, verbsAfter } from "./all-commands.ts";
import { missingComposeVerbs } from "./commands/compose/other-verbs.ts";
import { usageError } from "./usage-error.ts";

/** docker, kubectl, virsh, incus, multipass and others use these words for our verbs. */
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

/** @throws BlixardError USAGE */
export function refuseUnknownCommand([noun = "", verb = "", next = ""]: readonly string[]): never {
  const verbs = verbsAfter([noun]);
  if (verbs.length === 0) return refuse(noun, suggestCommand(noun), "blixard");
  const lack = noun === "compose" && Object.hasOwn(missingComposeVerbs, verb) ? missingComposeVerbs[verb] : undefined;
  if (lack !== undefined) return usageError(`there is no command "compose ${verb}", because ${lack[0]}`, lack[1]);
  if (verb === "logs" && logSourceKinds.some((kind) => kind === noun)) {
    return refuse(`${noun} ${verb}`, `logs ${noun}/NAME`, "blixard");
  }
  const typed = verbsAfter([noun, verb]).length > 0 ? `${verb} ${next}` : verb;
  const meant = verbs.find((each) => OTHER_WORDS[each]?.includes(typed)) ?? suggest(typed, verbs);
  // `explain` is followed by a kind, which people leave out.
  if (noun === "explain" && meant === undefined) return refuse(`${noun} ${typed}`, "vm NAME", "blixard explain");
  return refuse(`${noun} ${typed}`, meant, `blixard ${noun}`);
}

/** The first word of a command line may be a verb without its noun, most likely one of `vm`, or a mistyped noun. */
function suggestCommand(word: string): string | undefined {
  const commands = firstWords.flatMap((noun) => verbsAfter([noun]).map((verb) => ({ noun, verb })));
  // The verbs of Compose work only in a folder with its files, so the others come first.
  const meant =
    commands.find(({ noun, verb }) => verb === word && noun !== "compose") ??
    commands.find(({ verb }) => OTHER_WORDS[verb]?.includes(word)) ??
    commands.find(({ verb }) => verb === word);
  return meant === undefined ? suggest(word, firstWords) : `${meant.noun} ${meant.verb}`;
}

function refuse(typed: string, suggestion: string | undefined, scope: string): never {
  const question = suggestion === undefined ? "" : `Did you mean \`${scope} ${suggestion}\`? `;
  return usageError(
    `there is no command "${typed.slice(0, 60)}"`,
    `${question}\`${scope} --help\` lists all commands.`,
  );
}
