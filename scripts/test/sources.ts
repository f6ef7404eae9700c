/** Finds the sources under a job: what its file imports, directly or not, and what its suite says that it reads. */
import { dirname, join } from "node:path";
import type { Job } from "./job.ts";
import { matchesAny } from "./list-jobs.ts";
import { RECORD_FILE } from "./record.ts";

const IMPORT = /\b(?:from|import)\s*\(?"([#.][^"]+)"/g;
/** Other tests and the descriptions of folders lie among the sources of a program, but are no part of it. */
const NOT_READ = /\.test\.ts$|^(?:bench|examples|images|scripts|src|test)\/(?:.*\/)?README\.md$/;

export type IsSourceOf = (job: Job, file: string) => boolean;

/** @param read the text of a file, or undefined if it does not exist */
export function createSources(read: (file: string) => string | undefined): IsSourceOf {
  const importsOf = remember((file: string) =>
    [...(read(file) ?? "").matchAll(IMPORT)].map(([, specifier = ""]) => resolveImport(file, specifier)),
  );
  const closureOf = remember((file: string) => {
    const found = new Set([file]);
    for (const next of found) for (const imported of importsOf(next)) found.add(imported);
    return found;
  });
  // Hundreds of jobs share a few lists of patterns.
  const readBy = remember((patterns: readonly string[]) => remember((file: string) => matchesAny(file, patterns)));

  return (job, file) => {
    if (file === RECORD_FILE) return false;
    if (job.file !== undefined && closureOf(job.file).has(file)) return true;
    const readsEverything = job.reads.includes("**");
    return readsEverything || (!NOT_READ.test(file) && readBy(job.reads)(file));
  };
}

/** Follows `imports` in package.json. */
function resolveImport(file: string, specifier: string): string {
  if (!specifier.startsWith("#")) return join(dirname(file), specifier);
  return specifier.startsWith("#test/") ? specifier.slice(1) : `src/${specifier.slice(1)}`;
}

function remember<Key, Value>(compute: (key: Key) => Value): (key: Key) => Value {
  const known = new Map<Key, Value>();
  return (key) => {
    const value = known.get(key) ?? compute(key);
    known.set(key, value);
    return value;
  };
}
