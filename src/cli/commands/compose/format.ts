/** Prints rows for `--format`: a table, JSON, or the simple templates that scripts use, such as `{{.Name}}`. Pure. */
import type { JsonValue } from "@bufbuild/protobuf";
import { option } from "../../command.ts";
import { renderTable, type TableLayout } from "../../output/table.ts";
import { printable } from "../../output/text.ts";
import { usageError } from "../../usage-error.ts";

export type Row = Readonly<Record<string, JsonValue>>;

export type Format =
  | { readonly kind: "json" }
  | { readonly kind: "table" | "lines"; readonly template: string | undefined };

const ACTION = /\{\{\s*(json\s+)?\.(\w*)\s*\}\}/g;

/** @param fields a template may name these */
export function formatOption(fields: readonly string[]) {
  const description = `Print table, json, or a template such as '{{.Name}}'. Its fields are ${fields.join(", ")}.`;
  return option("FORMAT", description, (text) => parseFormat(text, fields));
}

function parseFormat(text: string, fields: readonly string[]): Format {
  if (text === "json") return { kind: "json" };
  if (text === "table" || text === "pretty") return { kind: "table", template: undefined };
  const template = text
    .replace(/^table\s+/, "")
    .replaceAll("\\t", "\t")
    .replaceAll("\\n", "\n");
  if (template.replaceAll(ACTION, "").includes("{{"))
    usageError("a template can only name fields, as in {{.Name}} or {{json .}}", "For more, use --format json and jq.");
  for (const [, , name = ""] of template.matchAll(ACTION))
    if (name !== "" && !fields.includes(name)) usageError(`there is no field ${name}`, `Use ${fields.join(", ")}.`);
  return { kind: text.startsWith("table") ? "table" : "lines", template };
}

/** @param usual the template of the table that is printed without `--format` */
export function renderRows(
  rows: readonly Row[],
  format: Format | undefined,
  usual: string,
  layout: TableLayout,
): string[] {
  if (format?.kind === "json") return rows.map((row) => JSON.stringify(row));
  const template = format?.template ?? usual;
  if (format?.kind === "lines") return rows.map((row) => fill(template, row));
  const columns = template.split("\t").map((cell) => ({
    title: cell.replaceAll(ACTION, (_action, _json, name: string) => titleOf(name)),
    value: (row: Row) => fill(cell, row),
  }));
  // A table leaves out its empty columns.
  return rows.length === 0 ? [columns.map(({ title }) => title).join("  ")] : renderTable(rows, layout, columns);
}

function fill(template: string, row: Row): string {
  return template.replaceAll(ACTION, (_action, json: string | undefined, name: string) => {
    const value = name === "" ? row : row[name];
    return json === undefined && typeof value === "string" ? printable(value) : JSON.stringify(value);
  });
}

const TITLES: Readonly<Record<string, string>> = {
  CPUPerc: "CPU %",
  MemUsage: "MEM USAGE / LIMIT",
  MemPerc: "MEM %",
  NetIO: "NET I/O",
  BlockIO: "BLOCK I/O",
};

function titleOf(field: string): string {
  return TITLES[field] ?? field.replaceAll(/(?<=[a-z])(?=[A-Z])/g, " ").toUpperCase();
}
