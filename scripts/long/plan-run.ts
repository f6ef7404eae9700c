/**
 * Decides what a long run tests. Pure.
 *
 * All long tests together take a working day on two cores, so a run takes only the set that has waited longest. No
 * record of runs is committed: every test that starts a daemon depends on all of its source, so each edit would void
 * the record.
 */
import { type SetName, SETS } from "../test/job.ts";

export interface RunPlan {
  readonly commit: string;
  readonly seed: number;
  /** What `npm test` gets: levels, sets, folders or files. */
  readonly names: readonly string[];
}

export interface RunRequest extends RunPlan {
  readonly set?: SetName;
  readonly all?: boolean;
}

/** @param earlier the runs of this checkout, the oldest first */
export function planRun({ commit, seed, names, set, all }: RunRequest, earlier: readonly RunPlan[]): RunPlan {
  const chosen = all === true ? SETS : set === undefined ? [] : [set];
  if (names.length > 0) return { commit, seed, names: [...names, ...chosen] };
  return { commit, seed, names: ["long", ...(chosen.length > 0 ? chosen : [findDueSet(seed, earlier)])] };
}

/** The set that has waited longest. The seed chooses among equals, so that new checkouts do not all test the same one. */
function findDueSet(seed: number, earlier: readonly RunPlan[]): SetName {
  const lastRunOf = (set: SetName): number => earlier.findLastIndex(({ names }) => names.includes(set));
  const oldest = Math.min(...SETS.map(lastRunOf));
  const due = SETS.filter((set) => lastRunOf(set) === oldest);
  return due[seed % due.length] ?? SETS[0];
}
