/**
 * The configurations in docs/how-to/opentelemetry.md. Tests take them from here and run them, so they run what a reader
 * copies. A new block on the page needs a name in `BLOCKS_BY_SECTION`, and a test in one of `RUNNING_TESTS`.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseSnippets } from "./markdown.ts";

/** The blocks below each heading, in their order. Commands (`sh node`) have no name: `guides.test.ts` runs them. */
const BLOCKS_BY_SECTION = {
  "Quick setup": ["quickSetup"],
  "Test the connection": ["doctor"],
  "The Collector": ["collector", "pushingNode", "scrapingCollector", "scrapedNode"],
  "Grafana Cloud": ["grafanaCloud"],
  Datadog: ["datadog"],
  "AWS X-Ray": ["xRayCollector"],
  "The metrics page": ["prometheus"],
  "Protect the page": ["protectedPage"],
  Credentials: ["credentials"],
  Outages: ["spool"],
  "OpenTelemetry's variables": ["variables"],
  "OpenTelemetry's configuration file": ["declarativeFile"],
  Baggage: ["baggage"],
  Logs: ["logging", "logRecord"],
} as const;

export const RUNNING_TESTS = [
  "test/e2e/guide.test.ts",
  "test/e2e/vendor-blocks.test.ts",
  "test/stack/opentelemetry-page.test.ts",
];

type PageBlocks = Readonly<Record<(typeof BLOCKS_BY_SECTION)[keyof typeof BLOCKS_BY_SECTION][number], string>>;

export const pageText = readFileSync(join(import.meta.dirname, "../../docs/how-to/opentelemetry.md"), "utf8");
export const pageBlocks = nameBlocks(pageText);

const [metrics = "", metricsServer = "", tracing = ""] = pageBlocks.quickSetup.split(/^(?=\[)/m);
/** The page promises that each of them also works alone. */
export const quickSetupTables = { metrics, metricsServer, tracing };

/** @throws AssertionError if a block has no name, or a name has no block */
export function nameBlocks(markdown: string): PageBlocks {
  const namesBySection: Readonly<Record<string, readonly string[]>> = BLOCKS_BY_SECTION;
  const blocks = markdown.split(/^##+ /m).flatMap((section) => {
    const [heading = ""] = section.split("\n", 1);
    const names = namesBySection[heading] ?? [];
    const snippets = parseSnippets(section).filter(({ info }) => info !== "sh node");
    assert.equal(snippets.length, names.length, `Each block below "${heading}" needs a name in BLOCKS_BY_SECTION.`);
    return snippets.map(({ text }, index) => [names[index], text] as const);
  });
  assert.deepEqual(
    blocks.map(([name]) => name),
    Object.values(namesBySection).flat(),
  );
  return Object.fromEntries(blocks) as PageBlocks;
}
