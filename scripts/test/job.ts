/** A job is one test file, check or benchmark, with all that a run of it needs. `suites.ts` has the table. */
import type { Need } from "./needs/need.ts";

/** The first command that runs a job. CI also runs `npm test`, and the gate runs everything. */
export type Level = "quick" | "ci" | "gate";

export interface Job {
  /** The file, with `@variant` if the file runs in more than one way. Checks have the form `check:types`. */
  readonly name: string;
  /** A test file or a benchmark. Checks have none. */
  readonly file: string | undefined;
  /** Checks and benchmarks have their own command, and their exit code is their result. */
  readonly command: readonly string[] | undefined;
  readonly level: Level;
  readonly needs: readonly Need[];
  readonly environment: Readonly<Record<string, string>>;
  /** Jobs with the same value share a process, because a process for each would take longer than their tests. */
  readonly sharedProcess: string | undefined;
  /** How many slots of the machine it takes. Infinity: it runs alone. */
  readonly slots: number;
  /** It is ended after this time. The limit is far above its duration on a busy machine. */
  readonly limitMs: number;
  /** Patterns of files that it uses without importing them. */
  readonly reads: readonly string[];
  /** It downloads packages, or shares processes with other jobs. All other jobs get a network of their own. */
  readonly usesMachineNetwork: boolean;
  /** It runs real guests, and no failure of it can mean that data was lost. */
  readonly mayRunAgain: boolean;
}

export interface Outcome {
  readonly job: Job;
  /** `waived`: nothing failed, but the job or some of its tests did not run, because the user waived what they need. */
  readonly result: "passed" | "failed" | "waived";
  readonly durationMs: number;
  readonly tests: { readonly passed: number; readonly failed: number; readonly waived: number };
  /** What failed or was waived, for people. */
  readonly details: readonly string[];
}

export const NO_TESTS: Outcome["tests"] = { passed: 0, failed: 0, waived: 0 };
