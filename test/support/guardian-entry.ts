import { join } from "node:path";
import { isBundleCurrent } from "../../scripts/setup/bundle-step.mjs";

const repositoryDir = join(import.meta.dirname, "..", "..");

/** The guardian's program for tests: the one that is shipped, unless the source has changed since the build. */
export const guardianEntryPath = join(
  repositoryDir,
  isBundleCurrent(repositoryDir) ? "dist/guardian.js" : "src/guardian/main.ts",
);
