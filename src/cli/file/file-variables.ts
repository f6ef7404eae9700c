/** Reads `environment`, which is a list of `NAME=VALUE` or a table. Pure. */
import { QUOTE_DOTS } from "#config/collection-kinds.ts";
import type { TomlNode } from "#config/toml-document.ts";
import { asString, quote, type ReadContext, type ValueKind } from "#config/value-kinds.ts";
import { type Mistake, mistakeOfName, mistakeOfVariable, SEVERAL_VARIABLES } from "#model/vm/variable-mistakes.ts";
import { keyOfPair } from "#model/names.ts";

const EXPECTATION = 'expected a table such as { PORT = "8080" }, or a list such as ["PORT=8080"]';

interface Item {
  readonly node: TomlNode;
  /** Only a table has names of its own. */
  readonly name?: string;
}

function itemsOf(node: TomlNode | undefined): readonly Item[] {
  if (node?.kind === "array") return node.items.map((item) => ({ node: item }));
  return node?.kind === "table" ? [...node.entries].map(([name, entry]) => ({ name, node: asString(entry.node) })) : [];
}

function textOf({ name, node }: Item): string {
  return `${name === undefined ? "" : `${name}=`}${node.kind === "string" ? node.value : ""}`;
}

/** Returns each variable as `NAME=VALUE`, with the references that the file has. */
export function writtenVariables(node: TomlNode | undefined): readonly string[] {
  return itemsOf(node).map(textOf);
}

function mistakeOf(item: Item, variable: string): Mistake | undefined {
  if (item.name?.includes("=")) return { message: "the name of a variable has a `=`", hint: 'Write NAME = "VALUE".' };
  if (item.name !== undefined) return mistakeOfName(item.name);
  const written = textOf(item);
  // In `NAME=${file:PATH}`, the whole file is meant as the value. In `${file:.env}`, it is not.
  if (written.includes("=")) return mistakeOfVariable(written) ?? mistakeOfName(keyOfPair(variable));
  if (/^\w+=.*\r?\n[^]*=|^#/.test(variable) && written.includes("${file:")) return SEVERAL_VARIABLES;
  return variable.includes("=")
    ? mistakeOfVariable(variable)
    : { message: "a variable has no `=`", hint: "Write NAME=VALUE." };
}

function readVariable(item: Item, context: ReadContext): string | undefined {
  const { node, name } = item;
  if (node.kind !== "string")
    return context.fail(name !== undefined && node.kind === "table" ? QUOTE_DOTS : "expected a string", { node });
  const variable = context.expand(textOf(item), node);
  const mistake = variable === undefined ? undefined : mistakeOf(item, variable);
  return mistake === undefined ? variable : context.fail(`${mistake.message}. ${mistake.hint}`, { node });
}

/** Only a table can have a value that looks like several variables. @param variables with their references */
export function writeVariables(variables: readonly string[]): string {
  if (variables.every((variable) => mistakeOfVariable(variable) === undefined))
    return `[${variables.map(quote).join(", ")}]`;
  const pairs = variables.map((variable) => [keyOfPair(variable), variable.slice(variable.indexOf("=") + 1)]);
  return `{ ${pairs.map((pair) => pair.map(quote).join(" = ")).join(", ")} }`;
}

export const variablesKind: ValueKind<readonly string[]> = {
  type: "table, or list of NAME=VALUE",
  unit: "",
  secret: true,
  fromToml(node, context) {
    if (node.kind !== "array" && node.kind !== "table") return context.fail(EXPECTATION, { node });
    const variables = itemsOf(node).map((item) => readVariable(item, context));
    return variables.every((variable) => variable !== undefined) ? variables : undefined;
  },
  fromText: (_text, context) => context.fail(EXPECTATION),
  show: writeVariables,
};
