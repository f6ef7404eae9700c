// Bundles src/ into dist/, for a fast start and for the npm package. Lazy imports stay lazy, so short commands never
// load the daemon.

import { mkdir, rename, rm, utimes, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { isBuiltin } from "node:module";
import { type InputOptions, rolldown, type Plugin, type RolldownOutput } from "rolldown";
import { bundlePages } from "./bundle-pages.ts";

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
 * once and read every property, and some getters load much more. `vm list` would take half as long again,
 * and exceed its budget.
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

/** `ws` tries to load these native additions, and works without them. */
const external = ["bufferutil", "utf-8-validate"];

const OPTIONS: InputOptions = { cwd: repositoryDir, platform: "node", external, plugins: [builtinsWhenUsed] };

/**
 * Writes the bundle into `outDir`, completely or not at all:
 *
 *   main.js        the program, with its parts in chunks/
 *   guardian.js, network-program.js, backup-worker.js, folder-opener.js, acme-worker.js, copy-relay.js,
 *   layer-converter.js, call-reader.js, kernel-updater.js
 *                  separate programs
 *   history-thread.js
 *                  a thread of the daemon
 *   web/           pages of the web console
 */
export async function buildBundle(outDir: string): Promise<BundleFile[]> {
  const startedAt = new Date();
  const partialDir = `${outDir}.partial`;
  await rm(partialDir, { recursive: true, force: true });
  await mkdir(partialDir, { recursive: true });
  const files = [
    ...(await bundleProgram(partialDir)),
    ...(await bundleAlone("src/guardian/main.ts", join(partialDir, "guardian.js"))),
    ...(await bundleAlone("src/network/edge/main.ts", join(partialDir, "network-program.js"))),
    ...(await bundleAlone("src/reader/program/main.ts", join(partialDir, "call-reader.js"))),
    ...(await bundleAlone("src/backup/main.ts", join(partialDir, "backup-worker.js"))),
    ...(await bundleAlone("src/backup/folder-opener.ts", join(partialDir, "folder-opener.js"))),
    ...(await bundleAlone("src/certificate/main.ts", join(partialDir, "acme-worker.js"))),
    ...(await bundleAlone("src/history/main.ts", join(partialDir, "history-thread.js"))),
    ...(await bundleAlone("guest/kernel/update.ts", join(partialDir, "kernel-updater.js"))),
    ...(await bundleAlone("src/image/layers/main.ts", join(partialDir, "layer-converter.js"))),
    ...(await bundleAlone("src/disks/qemu/relay-main.ts", join(partialDir, "copy-relay.js"))),
  ];
  await writePages(partialDir);
  // The launcher compares this time with the sources. If a file changes during the build, the bundle is outdated.
  await utimes(join(partialDir, "main.js"), startedAt, startedAt);
  await rm(outDir, { recursive: true, force: true });
  await rename(partialDir, outDir);
  return files;
}

const withoutDaemon: Plugin = {
  name: "without-daemon",
  resolveId: (id) => (id.startsWith("#daemon/") ? join(repositoryDir, "src/cli/without-daemon.ts") : null),
};

/** Writes the program for machines that only call a cluster: `main.js` without the daemon, its parts, and `web/`. */
export async function buildCliBundle(outDir: string): Promise<BundleFile[]> {
  const files = await bundleProgram(outDir, [withoutDaemon]);
  await writePages(outDir);
  return files;
}

async function writePages(dir: string): Promise<void> {
  await mkdir(join(dir, "web"));
  for (const [name, content] of await bundlePages()) await writeFile(join(dir, "web", name), content);
}

async function bundleProgram(dir: string, plugins: readonly Plugin[] = []): Promise<BundleFile[]> {
  // What most commands need is in one file. In the sixty files that rolldown would choose, it takes a fifth longer.
  const common = await sourcesLoadedAtOnce(
    "src/cli/run-cli.ts",
    "src/cli/client/open-connection.ts",
    "src/cli/commands/vm/list.ts",
  );
  await using bundle = await rolldown({ ...OPTIONS, input: "src/main.ts", plugins: [...plugins, builtinsWhenUsed] });
  const output = await bundle.write({
    dir,
    chunkFileNames: "chunks/[name]-[hash].js",
    codeSplitting: { groups: [{ name: "common", test: (id) => common.has(id) }] },
    // V8 keeps the source in memory, with two bytes for each character unless all of them are ASCII.
    charset: "ascii",
    comments: { legal: true, annotation: false, jsdoc: false },
  });
  return toFiles(output);
}

export async function bundleAlone(input: string, file: string): Promise<BundleFile[]> {
  await using bundle = await rolldown({ ...OPTIONS, input });
  return toFiles(await bundle.write({ file, codeSplitting: false }));
}

async function sourcesLoadedAtOnce(...input: string[]): Promise<Set<string>> {
  const withoutLazyImports: Plugin = { name: "without-lazy-imports", resolveDynamicImport: () => false };
  await using bundle = await rolldown({ ...OPTIONS, input, plugins: [withoutLazyImports, builtinsWhenUsed] });
  return new Set(toFiles(await bundle.generate()).flatMap(({ sources }) => sources));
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
