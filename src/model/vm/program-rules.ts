/**
 * The rules by which a guest starts the programs of a container image again, and by which it ends. The plan carries them
 * into the guest as data, because programs must also start again while no daemon runs. Pure.
 *
 * A worker that fails at once starts again after 1, 2, 4, 8 and 16 seconds, and then every 30 seconds. If the main program
 * does that, its fifth failure ends the guest, and `restart-policy.ts` decides about the whole VM.
 */
import { defaultRestartLimits, restartDelayMs } from "./restart-policy.ts";
import type { RestartPolicy } from "./vm.ts";

/** The other programs of the guest go on meanwhile, so a program waits less than a whole guest does. */
export const LONGEST_PROGRAM_DELAY_MS = 30_000;

/** A worker that waits for its database fails a few times in a moment. So many failures in a row are a crash loop. */
export const PROGRAM_LOOP_FAILURES = 5;

/** A live command gets this much more time until it has passed once. */
export const FIRST_LIVE_CHECK_MS = 120_000;

/** The judge of a release has this time to take a bad program back, before that program may end its guest. */
const LONGEST_TRIAL_MS = 600_000;

export interface ProgramRules {
  readonly restartsAfterSuccess: boolean;
  readonly restartsAfterFailure: boolean;
  /** A run of this length ends a series of failures. After a shorter one, exit code 0 counts as a failure too. */
  readonly steadyMs: number;
  /** Has the pause after the first failure in a row, after the second, and so on. The last one repeats. */
  readonly delaysMs: readonly number[];
  /** Says when the guest ends if the program ends for good, or has failed `maximumFailures` times in a row. */
  readonly essential: "always" | "at-boot" | "never";
  readonly maximumFailures: number;
  /** A program that a running guest gets is not essential for `longestMs`, or until it has been ready for `readyMs`. */
  readonly trial: { readonly longestMs: number; readonly readyMs: number };
}

/**
 * - `only`: the VM has no other program. The node starts the whole guest again.
 * - `main`: the VM serves with it.
 * - `further`: it runs beside the main one. The VM does not become ready without it.
 * - `run`: it runs once, for a job or a user, and the VM does not depend on it.
 */
export type ProgramRole = "only" | "main" | "further" | "run";

const essentialOfRole = { only: "always", main: "always", further: "at-boot", run: "never" } as const;

export function programRulesOf(role: ProgramRole, policy: RestartPolicy): ProgramRules {
  return {
    restartsAfterSuccess: role !== "run" && policy === "always",
    restartsAfterFailure: role !== "run" && policy !== "never",
    steadyMs: defaultRestartLimits.fairRunMs,
    delaysMs: listDelays(),
    essential: essentialOfRole[role],
    maximumFailures: role === "only" ? 0 : PROGRAM_LOOP_FAILURES,
    trial: { longestMs: LONGEST_TRIAL_MS, readyMs: defaultRestartLimits.healthyAfterMs },
  };
}

function listDelays(): readonly number[] {
  const limits = { ...defaultRestartLimits, maximumDelayMs: LONGEST_PROGRAM_DELAY_MS };
  const delaysMs: number[] = [];
  while (delaysMs.at(-1) !== LONGEST_PROGRAM_DELAY_MS) delaysMs.push(restartDelayMs(delaysMs.length + 1, limits));
  return delaysMs;
}
