/**
 * Lets one file serve several projects, such as production and staging. Pure.
 *
 *   in.staging = { count = 1 }     these keys replace the table's own in that project
 *   only_in = "shop"               other projects do not get the object
 *
 * Variables could do the same. But nobody would review their values, and one that is forgotten would reach production.
 * What does not apply is never read, so a pipeline for staging needs none of production's variables and files.
 */
import type { Problem } from "#config/problem.ts";
import type { Position, TomlEntry, TomlNode, TomlTable } from "#config/toml-document.ts";

export const variantKeys = {
  in: "Settings for single projects, such as `in.staging = { count = 1 }`. Each replaces that of the object, and a table adds to it.",
  only_in: "Only this project, or this list of projects, gets the object (default: all).",
} as const;

interface VariantReading {
  /** The file is applied to this project. Undefined: only the cluster knows which one that is. */
  readonly project: string | undefined;
  /** The names of the keys that the table may have. */
  readonly keys: readonly string[];
  readonly refuse: (at: Position, message: string) => void;
}

const EXPECTED_IN = "in: expected a table for each project, such as in.staging = { count = 1 }";

/** @param project see `VariantReading` */
export function createVariantReader(project: string | undefined, file: string, problems: Problem[]) {
  /** The tables have named these in their keys. */
  const projects = new Set<string>();
  const refuse = (at: Position, message: string): void =>
    void problems.push({ place: { kind: "file", file, ...at }, message });
  return {
    projects,
    /** Returns the tables as the project gets them. */
    choose(tables: readonly TomlTable[], known: readonly { readonly name: string }[]): readonly TomlTable[] {
      for (const name of tables.flatMap(projectsNamedBy)) projects.add(name);
      const keys = known.map(({ name }) => name);
      return tables.flatMap((table) => variantOf(table, { project, keys, refuse }) ?? []);
    },
  };
}

function variantOf(table: TomlTable, { project, keys, refuse }: VariantReading): TomlTable | undefined {
  const [variants, only] = [table.entries.get("in"), table.entries.get("only_in")];
  const first = variants ?? only;
  if (first === undefined) return table;
  if (project === undefined)
    refuse(first.keyAt, "this depends on the project. Give --project, or write default_project");
  if (variants !== undefined && variants.node.kind !== "table") refuse(variants.keyAt, EXPECTED_IN);
  for (const [name, { keyAt, node }] of entriesOf(variants?.node)) {
    if (node.kind !== "table") refuse(keyAt, EXPECTED_IN);
    // The chosen variant is read with the table. A mistake in another one must not wait for its turn.
    const unknown = name === project ? [] : [...entriesOf(node)].filter(([key]) => !keys.includes(key));
    for (const [key, entry] of unknown) refuse(entry.keyAt, `in.${name}: unknown key ${JSON.stringify(key)}`);
  }
  const wanted = itemsOf(only?.node);
  if (only !== undefined && (wanted.length === 0 || wanted.some((item) => !isName(item))))
    refuse(only.keyAt, 'only_in: expected the names of projects, such as "shop" or ["shop", "staging"]');
  if (project === undefined || (only !== undefined && !namesIn(only.node).includes(project))) return undefined;
  const own = { ...table, entries: new Map([...table.entries].filter(([key]) => !Object.hasOwn(variantKeys, key))) };
  return merge(own, entriesOf(variants?.node).get(project)?.node, refuse);
}

function projectsNamedBy({ entries }: TomlTable): readonly string[] {
  return [...entriesOf(entries.get("in")?.node).keys(), ...namesIn(entries.get("only_in")?.node)];
}

function merge(table: TomlTable, changes: TomlNode | undefined, refuse: VariantReading["refuse"]): TomlTable {
  const entries = new Map(table.entries);
  for (const [key, entry] of entriesOf(changes)) {
    const before = entries.get(key)?.node;
    const kinds = [before?.kind, entry.node.kind];
    // A list of variables would silently lose all that the other form lacks.
    if (kinds.includes("table") && kinds.includes("array"))
      refuse(entry.keyAt, `${key}: write it as a table in both places`);
    const addsToTable = before?.kind === "table" && entry.node.kind === "table";
    entries.set(key, addsToTable ? { ...entry, node: merge(before, entry.node, refuse) } : entry);
  }
  return { ...table, entries };
}

function entriesOf(node: TomlNode | undefined): ReadonlyMap<string, TomlEntry> {
  return node?.kind === "table" ? node.entries : new Map();
}

function itemsOf(node: TomlNode | undefined): readonly TomlNode[] {
  return node?.kind === "array" ? node.items : node === undefined ? [] : [node];
}

function isName(node: TomlNode): node is TomlNode & { readonly kind: "string" } {
  return node.kind === "string" && /^[a-z0-9-]+$/.test(node.value);
}

function namesIn(node: TomlNode | undefined): readonly string[] {
  return itemsOf(node).flatMap((item) => (isName(item) ? item.value : []));
}
