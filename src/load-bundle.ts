/**
 * Entry of the bundle: runs the program with the compiled code that `scripts/compile-ahead.ts` has saved beside it.
 *
 * Node.js has a cache for compiled code too, but it lacks the functions that are not called while a file is loaded. To
 * compile them takes a fifth of the time of a short command.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Script } from "node:vm";
import { compileModule, runModules } from "#process/run-modules.ts";

function compile(file: string): Script {
  return compileModule(file, readCompiled(file));
}

function readCompiled(file: string): Buffer | undefined {
  try {
    return readFileSync(`${file}.${process.arch}`);
  } catch {
    return undefined;
  }
}

const program = join(import.meta.dirname, "program.cjs");
// Compiled code is only valid for the same version and options of Node.js. Its own cache has an entry for each.
if (compile(program).cachedDataRejected === false) runModules(program, compile);
// Not `await`, because this file becomes a CommonJS module, which Node.js starts sooner.
else void import(pathToFileURL(join(import.meta.dirname, "program.mjs")).href);
