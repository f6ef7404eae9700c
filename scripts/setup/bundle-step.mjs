import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { hasEmptyFile } from "./built-files.mjs";
import { runCommand } from "./run-command.mjs";

/**
 * The bundle in dist/. Without it, `bin/blixard` runs the source, which starts much more slowly.
 * @param {{ repositoryDir: string, pinnedNode: string }} options
 * @returns {import('./main.mjs').Step}
 */
export function createBundleStep({ repositoryDir, pinnedNode }) {
  const command = [pinnedNode, join(repositoryDir, "scripts", "build.ts")];
  return {
    name: "bundle",
    findMissing: () => (isBundleCurrent(repositoryDir) ? [] : ["a bundle of the current source"]),
    describe: () => [command.join(" ")],
    run: async (say) => {
      await runCommand(command);
      say(`built in ${join(repositoryDir, "dist")}`);
    },
  };
}

/**
 * `bin/blixard` has the same rule, but looks only at `main.js`.
 * @param {string} repositoryDir
 */
export function isBundleCurrent(repositoryDir) {
  const entry = join(repositoryDir, "dist", "main.js");
  if (!existsSync(entry) || hasEmptyFile(join(repositoryDir, "dist"))) return false;
  const builtMs = statSync(entry).mtimeMs;
  const sourceDir = join(repositoryDir, "src");
  const sources = readdirSync(sourceDir, { recursive: true, encoding: "utf8" }).map((name) => join(sourceDir, name));
  return [sourceDir, ...sources, join(repositoryDir, "package-lock.json")].every(
    (path) => statSync(path).mtimeMs <= builtMs,
  );
}
