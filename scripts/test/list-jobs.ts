/** Turns the table of suites into jobs, and finds the jobs that a person has named. */
import { matchesGlob, normalize } from "node:path";
import { COUNTING_BENCHMARKS } from "../../bench/benchmarks.ts";
import type { Job } from "./job.ts";
import { BENCHMARK, CHECK, CHECKS, type Suite, SUITES, VARIANTS } from "./suites.ts";

/**
 * @param files paths of the repository
 * @throws Error if a test file belongs to no suite, so that no command would run it
 */
export function listJobs(files: readonly string[]): Job[] {
  const tests = files.filter((file) => file.endsWith(".test.ts")).toSorted();
  const suiteOf = (file: string): Suite => {
    const suite = SUITES.find((candidate) => matchesAny(file, candidate.files));
    if (suite === undefined) throw new Error(`${file} belongs to no suite. Add it to scripts/test/suites.ts.`);
    return suite;
  };
  const filesOfSuite = Map.groupBy(tests, suiteOf);
  return [
    ...Object.entries(CHECKS).map(([name, command]) => ({ ...jobOf(CHECK, `check:${name}`), command })),
    ...SUITES.flatMap((suite) => (filesOfSuite.get(suite) ?? []).map((file) => jobOf(suite, file, file))),
    ...Object.entries(VARIANTS).flatMap(([name, variant]) =>
      tests
        .filter((file) => matchesAny(file, variant.files))
        .map((file) => {
          const suite = suiteOf(file);
          const needs = [...(suite.needs ?? []), ...(variant.needs ?? [])];
          return jobOf({ ...suite, sharedProcess: undefined, ...variant, needs }, `${file}@${name}`, file);
        }),
    ),
    ...COUNTING_BENCHMARKS.map((name) => ({
      ...jobOf(BENCHMARK, `bench/${name}.ts`, `bench/${name}.ts`),
      command: ["node", "bench/run.ts", name],
    })),
  ];
}

function jobOf(suite: Omit<Suite, "files">, name: string, file?: string): Job {
  return {
    name,
    file,
    command: undefined,
    level: suite.level,
    needs: suite.needs ?? [],
    environment: suite.environment ?? {},
    nodeFlags: suite.nodeFlags ?? [],
    sharedProcess: suite.sharedProcess,
    slots: suite.slots ?? 1,
    limitMs: suite.limitMinutes * 60_000,
    usesMachineNetwork: suite.usesMachineNetwork ?? false,
  };
}

export function matchesAny(file: string, patterns: readonly string[]): boolean {
  return patterns.some((pattern) => matchesGlob(file, pattern));
}

/**
 * @param names jobs, files, folders, `@variant`, `checks`, or a level such as `ci`
 * @throws Error if a name selects nothing
 */
export function selectJobs(jobs: readonly Job[], names: readonly string[]): Job[] {
  const selects = (name: string, job: Job): boolean => {
    if (name === job.name || name === job.level) return true;
    if (name === "checks") return job.name.startsWith("check:") || /^test\/[^/]+$/.test(job.name);
    if (name.startsWith("@")) return job.name.endsWith(name);
    return job.file === job.name && job.file.startsWith(`${name}/`);
  };
  const wanted = names.map((name) => normalize(name).replace(/\/$/, ""));
  const unknown = wanted.find((name) => !jobs.some((job) => selects(name, job)));
  if (unknown !== undefined) throw new Error(`there are no tests in ${unknown}. Use --help to see what you can name.`);
  return jobs.filter((job) => wanted.some((name) => selects(name, job)));
}
