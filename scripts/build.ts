// Bundles src/ into dist/, for a fast start and for the npm package. Lazy imports stay lazy, so short commands never
// load the daemon.

import { spawnSync } from "node:child_process";
import { mkdir, rename, rm, utimes, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { isBuiltin } from "node:module";
import { type InputOptions, rolldown, type Plugin, type RolldownOutput } from "rolldown";
import { bundlePages } from "./bundle-pages.ts";
import { decodedDescriptors } from "./decode-descriptors.ts";
import { rewrittenConnect } from "./rewrite-connect.ts";

const repositoryDir = join(import.meta.dirname, "..");

export interface BundleFile {
  name: string;
  /** Files that it loads at once. */
  imports: string[];
  /** Source files that it contains. */
  sources: string[];
}

const BUILTIN = "\0builtin:";

/**
 * Loads each of Node's built-in modules when something in it is used for the first time. An `import` would load them at
 * once and read every property, and some getters load much more. Commands would take half as long again.
 */
const builtinsWhenUsed: Plugin = {
  name: "builtins-when-used",
  // The bundle's own runtime needs node:module before it can do this.
  resolveId: (id) => (isBuiltin(id) && id !== "node:module" ? `${BUILTIN}${id}` : null),
  load(id) {
    if (!id.startsWith(BUILTIN)) return null;
    const name = id.slice(BUILTIN.length);
    const load = `process.getBuiltinModule(${JSON.stringify(name)})`;
    const builtin: unknown = process.getBuiltinModule(name);
    // Some are functions, such as node:events. They are cheap.
    if (typeof builtin !== "object" || builtin === null) return { code: `module.exports = ${load};`, moduleType: "js" };
    const code = `let loaded;
for (const name of ${JSON.stringify(Object.keys(builtin))})
  Object.defineProperty(exports, name, { enumerable: true, get: () => (loaded ??= ${load})[name] });`;
    return { code, moduleType: "js" };
  },
};

const OPTIONS: InputOptions = { cwd: repositoryDir, platform: "node", plugins: [builtinsWhenUsed] };

/**
 * Writes the bundle into `outDir`, completely or not at all:
 *
 *   main.cjs       starts the program (`src/load-bundle.ts`)
 *   program.cjs    the program for short commands, with its parts in chunks/
 *   program.mjs    the same for the daemon: ES modules start more slowly, but then run faster
 *   guardian.js    a separate program
 *   web/           pages of the web console
 *
 * @param rewrites changes to the code of dependencies. A benchmark compares the bundle with one without them
 */
export async function buildBundle(
  outDir: string,
  rewrites: readonly Plugin[] = [rewrittenConnect],
): Promise<BundleFile[]> {
  const startedAt = new Date();
  const partialDir = `${outDir}.partial`;
  await rm(partialDir, { recursive: true, force: true });
  await mkdir(partialDir, { recursive: true });
  const files = [
    ...(await bundleFile("src/load-bundle.ts", join(partialDir, "main.cjs"), "cjs")),
    ...(await bundleFile("src/guardian/main.ts", join(partialDir, "guardian.js"), "esm")),
    ...(await bundleProgram(partialDir, "esm", rewrites)),
    ...(await bundleProgram(partialDir, "cjs", rewrites)),
  ];
  await mkdir(join(partialDir, "web"));
  for (const [name, content] of await bundlePages()) await writeFile(join(partialDir, "web", name), content);
  // The launcher compares this time with the sources. If a file changes during the build, the bundle is outdated.
  await utimes(join(partialDir, "main.cjs"), startedAt, startedAt);
  await rm(outDir, { recursive: true, force: true });
  await rename(partialDir, outDir);
  return files;
}

async function bundleFile(input: string, file: string, format: "esm" | "cjs"): Promise<BundleFile[]> {
  await using bundle = await rolldown({ ...OPTIONS, input });
  return toFiles(await bundle.write({ file, format, codeSplitting: false }));
}

async function bundleProgram(dir: string, format: "esm" | "cjs", rewrites: readonly Plugin[]): Promise<BundleFile[]> {
  // Each file costs time, so what all commands load is in one file, and what `vm list` needs for its call in another.
  const ofCommands = await sourcesLoadedAtOnce("src/main.ts");
  const ofCalls = await sourcesLoadedAtOnce("src/cli/client/open-connection.ts", "src/cli/commands/vm/list.ts");
  const groups = [
    { name: "commands", test: (id: string) => ofCommands.has(id) && !id.endsWith("/src/main.ts") },
    { name: "calls", test: (id: string) => ofCalls.has(id) },
  ];
  const plugins = [builtinsWhenUsed, decodedDescriptors, ...rewrites];
  await using bundle = await rolldown({ ...OPTIONS, input: { program: "src/main.ts" }, plugins });
  const extension = format === "esm" ? ".mjs" : ".cjs";
  const output = await bundle.write({
    dir,
    format,
    entryFileNames: `[name]${extension}`,
    chunkFileNames: `chunks/[name]-[hash]${extension}`,
    codeSplitting: { groups },
    // Short files without other characters are read in a quarter of the time.
    charset: "ascii",
    comments: { legal: true, annotation: false, jsdoc: false },
  });
  if (format === "cjs") compileAhead(join(dir, "program.cjs"));
  return toFiles(output);
}

async function sourcesLoadedAtOnce(...input: string[]): Promise<Set<string>> {
  const withoutLazyImports: Plugin = { name: "without-lazy-imports", resolveDynamicImport: () => false };
  await using bundle = await rolldown({ ...OPTIONS, input, plugins: [withoutLazyImports, builtinsWhenUsed] });
  return new Set(toFiles(await bundle.generate({ format: "cjs" })).flatMap(({ sources }) => sources));
}

/** In a process of its own, without the user's settings. */
function compileAhead(program: string): void {
  const args = [join(import.meta.dirname, "compile-ahead.ts"), program];
  const { status } = spawnSync(process.execPath, args, { env: {}, stdio: ["ignore", "ignore", "inherit"] });
  if (status !== 0) throw new Error("the bundle cannot be compiled");
}

function toFiles({ output }: RolldownOutput): BundleFile[] {
  return output
    .filter((file) => file.type === "chunk")
    .map(({ fileName, imports, moduleIds }) => ({ name: fileName, imports, sources: moduleIds }));
}

/** Source files in this file and in all files that it loads at once. */
export function sourcesLoadedBy(files: readonly BundleFile[], name: string): Set<string> {
  const loaded = new Set([name]);
  // The loop also visits entries that it adds.
  for (const next of loaded) {
    for (const imported of files.find((file) => file.name === next)?.imports ?? []) loaded.add(imported);
  }
  return new Set(files.filter((file) => loaded.has(file.name)).flatMap((file) => file.sources));
}

if (import.meta.main) await buildBundle(join(repositoryDir, "dist"));
