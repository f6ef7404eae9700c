import { join } from "node:path";
import { RUN_MARK } from "../../scripts/test/run-mark.ts";

/**
 * The guardian's program for tests. `npm test` has just built the bundle, which starts in a third of the time. A test
 * file that runs by itself uses the source, because the bundle may be outdated.
 */
export const guardianEntryPath = join(
  import.meta.dirname,
  process.env[RUN_MARK] === undefined ? "../../src/guardian/main.ts" : "../../dist/guardian.js",
);
