/** A newcomer gets from a Compose file to production with little reading. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const MAXIMUM_WORDS = 6_000;
/** The tutorial, and each page to which it sends a reader for a step. Their code blocks count too. */
const PATH = [
  "README.md",
  "docs/how-to/install.md",
  "docs/tutorials/compose.md",
  "docs/tutorials/form-a-cluster.md",
  "docs/how-to/routes.md",
  "docs/how-to/certificates.md",
  "docs/how-to/backups.md",
  "docs/how-to/notifiers.md",
];

test(`the pages from a Compose file to production have at most ${MAXIMUM_WORDS} words`, () => {
  const text = PATH.map((page) => readFileSync(join(import.meta.dirname, "../..", page), "utf8")).join("\n");
  const words = text.trim().split(/\s+/).length;
  assert.ok(words <= MAXIMUM_WORDS, `they have ${words} words`);
});
