/** A job is one test file, check or benchmark, with all that a run of it needs. `suites.ts` has the table. */
import type { Need } from "./needs/need.ts";

/** Each needs hosts, images or programs of its own. A long run has time for one of them. */
export const SETS = ["kvm-host", "kvm-cluster", "distributions", "backends", "package"] as const;
export type SetName = (typeof SETS)[number];

/** It says which command runs a job. `suites.ts` describes the levels. */
export type Level = "quick" | "ci" | "long" | SetName;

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
  /** Node.js gets these options too, for a test file. */
  readonly nodeFlags: readonly string[];
  /** Jobs with the same value share a process, because a process for each would take longer than their tests. */
  readonly sharedProcess: string | undefined;
  /** How many slots of the machine it takes. Infinity: it runs alone. */
  readonly slots: number;
  /** It is ended after this time. The limit is far above its duration on a busy machine. */
  readonly limitMs: number;
  /** It downloads packages, or shares processes with other jobs. All other jobs get a network of their own. */
  readonly usesMachineNetwork: boolean;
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
