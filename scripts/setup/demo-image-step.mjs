import { existsSync, readdirSync, renameSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { hasEmptyFile } from "./built-files.mjs";
import { runCommand } from "./run-command.mjs";

/**
 * The demo image, which `vm create --image demo` imports when it is missing. In a checkout it is built here, for
 * the npm package when that is packed.
 * @param {{ repositoryDir: string, cacheDir: string, pinnedNode: string }} options
 * @returns {import('./main.mjs').Step}
 */
export function createDemoImageStep({ repositoryDir, cacheDir, pinnedNode }) {
  const sourceDir = join(repositoryDir, "images", "demo");
  const builtDir = join(sourceDir, "built");
  const partialDir = `${builtDir}.partial`;
  // Programs and scripts of the product that the image contains.
  const parts = ["agent-hooks.ts", "agent-program.ts"].map((name) =>
    join(repositoryDir, "src", "runtime", "qemu", "seed", name),
  );
  const folders = [
    sourceDir,
    join(cacheDir, "kernel"),
    ...["boot", "kernel"].map((name) => join(repositoryDir, "guest", name)),
  ];
  const command = [pinnedNode, join(repositoryDir, "guest", "kernel", "build.ts"), "--out", partialDir];
  return {
    name: "demo image",
    findMissing: () => (isPresent(builtDir, [...folders, ...parts]) ? [] : ["the demo image"]),
    describe: () => [command.join(" ")],
    run: async (say) => {
      rmSync(partialDir, { recursive: true, force: true });
      await runCommand(command);
      rmSync(builtDir, { recursive: true, force: true });
      renameSync(partialDir, builtDir);
      say(`built in ${builtDir}`);
    },
  };
}

/**
 * @param {string} builtDir
 * @param {string[]} sources files, and folders with files
 */
function isPresent(builtDir, sources) {
  const commandLine = join(builtDir, "cmdline");
  if (!existsSync(commandLine) || hasEmptyFile(builtDir)) return false;
  const builtMs = statSync(commandLine).mtimeMs;
  const files = sources
    .filter(existsSync)
    .flatMap((path) => (statSync(path).isDirectory() ? readdirSync(path).map((name) => join(path, name)) : [path]));
  return files.every((path) => statSync(path).isDirectory() || statSync(path).mtimeMs <= builtMs);
}
