/** Reads commands and queries from the runbooks of the alerts. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parseSnippets } from "#test/docs/markdown.ts";

const runbooksDir = join(import.meta.dirname, "../../docs/how-to/runbooks");

export interface Runbook {
  /** The name of its file. */
  readonly name: string;
  /** Lines of shell, unchanged. */
  readonly commands: readonly string[];
  /** Queries for Prometheus. */
  readonly queries: readonly string[];
}

/** @throws if it does not exist */
export function readRunbook(name: string): Runbook {
  const snippets = parseSnippets(readFileSync(join(runbooksDir, name), "utf8"));
  const textsOf = (language: string): string[] =>
    snippets.filter(({ info }) => info === language).map(({ text }) => text.trim());
  return { name, commands: textsOf("sh").flatMap((text) => text.split("\n")), queries: textsOf("promql") };
}

export function readRunbooks(): readonly Runbook[] {
  return readdirSync(runbooksDir)
    .filter((name) => name !== "README.md")
    .map(readRunbook);
}

/** Replaces placeholders, which are words in capitals. */
export function fillIn(text: string, values: Readonly<Record<string, string>>): string {
  return text.replaceAll(/\b[A-Z]+\b/g, (word) => values[word] ?? word);
}
