/**
 * Runs the test files in its arguments in this process, like `node --test --test-isolation=none`. That command loads the
 * test runner before the modules of `--import`.
 */
import { run } from "node:test";
import { spec } from "node:test/reporters";

/** Ends a test that hangs, and only this one. */
const TEST_TIMEOUT_MS = 10 * 60_000;

run({ files: process.argv.slice(2), isolation: "none", timeout: TEST_TIMEOUT_MS })
  .on("test:fail", () => (process.exitCode = 1))
  .compose(spec)
  .pipe(process.stdout);
