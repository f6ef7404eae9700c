/** The table of commands together with those of all kinds. It loads the kinds, so other commands start without it. */
import { allKinds } from "#kinds/all-kinds.ts";
import type { Kind } from "#kinds/kind.ts";
import { commandTable, kindVerbs, type NounEntry, type VerbEntry } from "./command-table.ts";
import type { objectCommands } from "./commands/object-commands.ts";

export const allNouns: Readonly<Record<string, NounEntry>> = Object.fromEntries(
  Object.entries(commandTable).flatMap(([name, noun]) =>
    name === "explain"
      ? [...allKinds.map((kind) => [kind.name, nounOf(kind)]), [name, withKinds(noun)]]
      : [[name, noun]],
  ),
);

function nounOf(kind: Kind): NounEntry {
  return {
    summary: kind.summary,
    verbs: {
      create: verb(kind, "create", `Creates a ${kind.name}.`),
      list: verb(kind, "list", `Lists ${kind.plural}.`),
      get: verb(kind, "get", `Shows a ${kind.name}.`),
      update: verb(kind, "update", `Changes a ${kind.name}.`),
      delete: verb(kind, "delete", `Deletes a ${kind.name} that nothing uses.`),
      ...kindVerbs[kind.name],
    },
  };
}

function withKinds(explain: NounEntry): NounEntry {
  const verbs = allKinds.map((kind) => [
    kind.name,
    verb(kind, "explain", `Shows who created and last changed a ${kind.name}.`),
  ]);
  return { ...explain, verbs: { ...explain.verbs, ...Object.fromEntries(verbs) } };
}

function verb(kind: Kind, name: keyof typeof objectCommands, summary: string): VerbEntry {
  return { summary, load: async () => (await import("./commands/object-commands.ts")).objectCommands[name](kind) };
}
