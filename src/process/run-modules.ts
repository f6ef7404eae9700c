/** Loads CommonJS modules like Node.js, but lets the caller compile them. They may only require relative paths. */
import { readFileSync } from "node:fs";
import { Module } from "node:module";
import { dirname, join } from "node:path";
import { Script } from "node:vm";

type Require = (path: string) => unknown;
type Wrapper = (exports: object, require: Require, module: object, file: string, directory: string) => void;

/** @param cachedData what `createCachedData` has returned for the same file */
export function compileModule(file: string, cachedData?: Buffer): Script {
  const source = Module.wrap(readFileSync(file, "utf8"));
  return new Script(source, { filename: file, ...(cachedData === undefined ? {} : { cachedData }) });
}

/** Runs this file, and each file that it requires once. */
export function runModules(entry: string, compile: (file: string) => Script): void {
  const modules = new Map<string, { readonly exports: object }>();

  function load(file: string): unknown {
    const loaded = modules.get(file);
    if (loaded !== undefined) return loaded.exports;
    const script = compile(file);
    const module = { exports: {} };
    modules.set(file, module);
    const directory = dirname(file);
    const run = script.runInThisContext() as Wrapper;
    run(module.exports, (path) => load(join(directory, path)), module, file, directory);
    return module.exports;
  }

  load(entry);
}
