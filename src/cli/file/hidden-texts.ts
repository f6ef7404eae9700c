/** Reads and writes the texts of commands that have references. See `Declaration.hiddenTexts`. Pure. */
import type { TomlNode, TomlTable } from "#config/toml-document.ts";
import { quote } from "#config/value-kinds.ts";
import { escapeReferences, hasReference } from "#model/applied.ts";
import { commandFields, commandTextsOf, type WithCommands } from "#model/command-texts.ts";
import type { FileKey } from "./file-keys.ts";

/** Returns them as the table has them, by their keys. */
export function findHiddenTexts(table: TomlTable, keys: readonly FileKey[]): ReadonlyMap<string, string> {
  const programs = table.entries.get("programs")?.node;
  const written = {
    ...commandsIn(table, keys),
    programs: Array.from(programs?.kind === "table" ? programs.entries : [], ([name, { node }]) => ({
      ...commandsIn(node, keys),
      name,
    })),
  };
  return new Map(
    commandTextsOf(written)
      .entries()
      .filter(([, text]) => hasReference(text)),
  );
}

function commandsIn(table: TomlNode, keys: readonly FileKey[]): WithCommands {
  const textOf = (node: TomlNode): string => (node.kind === "string" ? node.value : "");
  const pairs = keys.flatMap(({ name, field }) => {
    const isCommand = table.kind === "table" && commandFields.some((each) => each === field);
    const node = isCommand ? table.entries.get(name)?.node : undefined;
    return node === undefined ? [] : [[field, node.kind === "array" ? node.items.map(textOf) : textOf(node)] as const];
  });
  return Object.fromEntries(pairs);
}

/** Keys write every text literally, but these references of an export must stay references. */
export function keepReferences(toml: string, references: readonly string[]): string {
  return references.reduce((text, each) => text.replaceAll(quote(escapeReferences(each)), () => quote(each)), toml);
}
