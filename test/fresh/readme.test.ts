/**
 * The README's first two commands work on a machine that nobody has prepared: a minimal Debian 12 with only what the README
 * names. They run in a clone of the last commit. Needs root, mmdebstrap, and the package registries.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { parseSnippets } from "#test/docs/markdown.ts";
import { hasRoot } from "#test/support/capability.ts";
import { runOnFreshMachine } from "./fresh-machine.ts";

const readme = readFileSync(join(import.meta.dirname, "../../README.md"), "utf8");
const [snippet] = parseSnippets(readme.slice(readme.indexOf("## Run it")));
const [demo = "", tests = ""] = (snippet?.text ?? "").split("\n").map((line) => line.replace(/ +#.*/, ""));

test("the README's first command runs the whole demo on a new machine", { timeout: 40 * 60_000 }, async (context) => {
  if (!hasRoot(context)) return;
  assert.equal(demo, "npm run demo");
  const output = await runOnFreshMachine(`${demo} -- --once`, context.signal);
  assert.match(output, /^web-v1-\w+ answers, and has asked db$/m, "the VMs have a private network");
  assert.match(output, /the guest of web-v1-\w+ says that it is ready/);
});

test("the README's second command passes all tests on a new machine", { timeout: 120 * 60_000 }, async (context) => {
  if (!hasRoot(context)) return;
  assert.equal(tests, "npm test");
  await runOnFreshMachine(tests, context.signal);
});
