/** The page on OpenTelemetry has no configuration that is not run, and names no metric that does not exist. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { nameBlocks, pageBlocks, pageText, RUNNING_TESTS } from "./opentelemetry-page.ts";

const read = (file: string): string => readFileSync(join(import.meta.dirname, "../..", file), "utf8");

test("a test runs each configuration of the page", () => {
  const used = new Set(RUNNING_TESTS.flatMap((file) => read(file).match(/(?<=\bpageBlocks\.)\w+/g) ?? []));
  assert.deepEqual(
    Object.keys(pageBlocks).filter((name) => !used.has(name)),
    [],
  );
});

test("a new block is noticed, in an existing section and in a new one", () => {
  const block = "```toml config\n[observability]\n```\n";
  assert.throws(() => nameBlocks(pageText.replace("### Datadog\n", `$&${block}`)), /below "Datadog" needs a name/);
  assert.throws(() => nameBlocks(`${pageText}\n## Zipkin\n${block}`), /below "Zipkin" needs a name/);
});

test("the metrics that the page names exist", () => {
  const reference = read("docs/reference/telemetry.md");
  const named = pageText.match(/`blixard_\w+`/g) ?? assert.fail("the page names no metric");
  assert.deepEqual(
    named.filter((name) => !reference.includes(name)),
    [],
  );
});
