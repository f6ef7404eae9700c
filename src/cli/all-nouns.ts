/** The table of commands together with those of all kinds. It loads the kinds, so other commands start without it. */
import { allKinds } from "#kinds/all-kinds.ts";
import { type Kind, nounOf } from "#kinds/kind.ts";
import { commandTable, kindVerbs } from "./command-table.ts";
import type { NounEntry, VerbEntry } from "./command.ts";
import type { objectCommands } from "./commands/object-commands.ts";

export const allNouns: Readonly<Record<string, NounEntry>> = listNouns();

/** Kinds come before `explain`. The commands of a kind with two words join the noun that is its first word. */
function listNouns(): Record<string, NounEntry> {
  const nouns: Record<string, NounEntry> = {};
  for (const [name, noun] of Object.entries(commandTable)) {
    if (name === "explain") {
      for (const kind of allKinds.filter((each) => !each.name.includes("-")))
        nouns[kind.name] = { summary: kind.summary, verbs: verbsOf(kind) };
    }
    const groups = allKinds.filter((kind) => kind.name.startsWith(`${name}-`));
    const grouped = groups.flatMap((kind) =>
      Object.entries(verbsOf(kind)).map(([word, entry]) => [`${kind.name.slice(name.length + 1)} ${word}`, entry]),
    );
    nouns[name] =
      name === "explain" ? withKinds(noun) : { ...noun, verbs: { ...noun.verbs, ...Object.fromEntries(grouped) } };
  }
  return nouns;
}

function verbsOf(kind: Kind): NounEntry["verbs"] {
  const noun = nounOf(kind.name);
  return {
    create: verb(kind, "create", `Creates a ${noun}.`),
    list: verb(kind, "list", `Lists ${nounOf(kind.plural)}.`),
    get: verb(kind, "get", `Shows a ${noun}.`),
    update: verb(kind, "update", `Changes a ${noun}.`),
    delete: verb(kind, "delete", `Deletes a ${noun} that nothing uses.`),
    ...kindVerbs[kind.name],
  };
}

function withKinds(explain: NounEntry): NounEntry {
  const verbs = allKinds.map((kind) => [
    kind.name,
    verb(kind, "explain", `Shows who created and last changed a ${nounOf(kind.name)}.`),
  ]);
  return { ...explain, verbs: { ...explain.verbs, ...Object.fromEntries(verbs) } };
}

function verb(kind: Kind, name: keyof typeof objectCommands, summary: string): VerbEntry {
  return { summary, load: async () => (await import("./commands/object-commands.ts")).objectCommands[name](kind) };
}
