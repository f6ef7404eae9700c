import { existsSync, readdirSync, renameSync, rmSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { hasEmptyFile } from "./built-files.mjs";
import { runCommand } from "./run-command.mjs";

/** @typedef {{ repositoryDir: string, cacheDir: string, pinnedNode: string }} BuildOptions */

/**
 * The kernel and the runtime, which a node gives containers. The packages contain them too.
 * @param {BuildOptions} options
 */
export function createRuntimeStep(options) {
  // The last one has programs and scripts of the product that the runtime contains.
  const folders = ["guest/boot", "guest/kernel", "src/runtime/qemu/seed"];
  const sources = [...folders, "package.json"].map((path) => join(options.repositoryDir, path));
  const build = { name: "guest runtime", script: "guest/kernel/build.ts", lastFile: "guest/built/runtime.json" };
  return createBuildStep(options, build, [...sources, join(options.cacheDir, "kernel")]);
}

/**
 * The demo image, which `vm create --image demo` imports when it is missing.
 * @param {BuildOptions} options
 */
export function createDemoImageStep(options) {
  const build = { name: "demo image", script: "images/demo/build.ts", lastFile: "images/demo/built/cmdline" };
  const sources = ["images/demo", "guest/built"].map((path) => join(options.repositoryDir, path));
  const step = createBuildStep(options, build, sources);
  const runtime = createRuntimeStep(options);
  // The setup asks all steps before it runs the first.
  return { ...step, findMissing: () => (runtime.findMissing().length > 0 ? ["the demo image"] : step.findMissing()) };
}

/**
 * @param {BuildOptions} options
 * @param {{ name: string, script: string, lastFile: string }} build the script writes `lastFile` last
 * @param {string[]} sources
 * @returns {import('./main.mjs').Step}
 */
function createBuildStep({ repositoryDir, pinnedNode }, { name, script, lastFile }, sources) {
  const builtDir = dirname(join(repositoryDir, lastFile));
  const partialDir = `${builtDir}.partial`;
  const command = [pinnedNode, join(repositoryDir, script), "--out", partialDir];
  return {
    name,
    findMissing: () => (isPresent(join(repositoryDir, lastFile), sources) ? [] : [`the ${name}`]),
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
 * @param {string} lastFile
 * @param {string[]} sources files, and folders with files
 */
function isPresent(lastFile, sources) {
  if (!existsSync(lastFile) || hasEmptyFile(dirname(lastFile))) return false;
  const builtMs = statSync(lastFile).mtimeMs;
  const files = sources
    .filter(existsSync)
    .flatMap((path) => (statSync(path).isDirectory() ? readdirSync(path).map((name) => join(path, name)) : [path]));
  return files.every((path) => statSync(path).isDirectory() || statSync(path).mtimeMs <= builtMs);
}
