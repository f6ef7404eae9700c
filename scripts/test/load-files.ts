/** Loads the test files of `run-files.ts`. Tests run in the order of their definition, so a mark separates the files. */
import { readFileSync } from "node:fs";
import { flushCompileCache } from "node:module";
import { resolve } from "node:path";
import { test } from "node:test";
import { testSeed } from "#test/support/seeded-random.ts";
import { FILE_MARK } from "./test-lines.ts";

const files = process.argv.slice(3);

if (files.some((file) => readFileSync(file, "utf8").includes('"fast-check"'))) {
  if (process.env["BLIXARD_TEST_EXAMPLE_FACTOR"] !== undefined) await import("./more-examples.ts");
  (await import("fast-check")).configureGlobal({ seed: testSeed() });
}

for (const file of files) {
  test(`${FILE_MARK}${file}`, () => undefined);
  await import(resolve(file)).catch((error: unknown) => {
    test("the file loads", () => Promise.reject(error as Error));
  });
}
// The processes that start meanwhile need not strip the types from the same files again.
flushCompileCache();
