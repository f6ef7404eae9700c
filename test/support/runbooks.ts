/** Reads commands and queries from the runbooks of the alerts. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseSnippets } from "#test/docs/markdown.ts";

export const RUNBOOKS_PAGE = "docs/how-to/alerts.md";

export interface Runbook {
  readonly alert: string;
  /** The link to it, from the root of the repository. */
  readonly url: string;
  readonly text: string;
  /** Lines of shell, unchanged. */
  readonly commands: readonly string[];
  /** Queries for Prometheus. */
  readonly queries: readonly string[];
}

export function readRunbooks(): readonly Runbook[] {
  const page = readFileSync(join(import.meta.dirname, "../..", RUNBOOKS_PAGE), "utf8");
  return [...page.matchAll(/^### (.+)\n((?:(?!##).*\n)*)/gm)].map(([, alert = "", text = ""]) => {
    const textsOf = (language: string): string[] =>
      parseSnippets(text).flatMap((snippet) => (snippet.info === language ? [snippet.text.trim()] : []));
    const commands = textsOf("sh").flatMap((script) => script.split("\n"));
    return { alert, url: `${RUNBOOKS_PAGE}#${alert.toLowerCase()}`, text, commands, queries: textsOf("promql") };
  });
}

/** @throws AssertionError if the link leads to no runbook */
export function readRunbook(url: string | undefined): Runbook {
  return readRunbooks().find((runbook) => runbook.url === url) ?? assert.fail(`there is no runbook at ${url}`);
}

/** Replaces placeholders, which are words in capitals. */
export function fillIn(text: string, values: Readonly<Record<string, string>>): string {
  return text.replaceAll(/\b[A-Z]+\b/g, (word) => values[word] ?? word);
}
