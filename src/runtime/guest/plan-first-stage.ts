/**
 * A program that others wait for until it has completed, such as a migration, may take minutes. The old web server serves
 * meanwhile, so requests must not be held yet. This makes a plan that changes only such programs. Pure.
 */
import type { GuestPlan, ProgramPlan } from "./plan-format.ts";

export interface FirstStage {
  readonly plan: GuestPlan;
  /** The stage is over when these have completed. */
  readonly awaited: readonly ProgramPlan[];
}

/** Undefined: no such program changes, or it needs another one that changes too. */
export function planFirstStage(before: GuestPlan, after: GuestPlan): FirstStage | undefined {
  const changed = after.programs.filter(({ id }) => before.programs.every((old) => old.id !== id));
  const conditions = changed.flatMap((program) => program.after);
  const candidates = changed.filter(
    ({ name, isStopped }) =>
      !isStopped && conditions.some(({ program, state }) => program === name && state === "completed"),
  );
  const mayStart = (program: ProgramPlan): boolean =>
    program.after.every(({ program: name }) => {
      const other = changed.find((each) => each.name === name);
      return other === undefined || (candidates.includes(other) && mayStart(other));
    });
  const awaited = candidates.filter(mayStart);
  if (awaited.length === 0) return undefined;
  const kept = before.programs.map((old) => awaited.find(({ name }) => name === old.name) ?? old);
  const programs = [...kept, ...awaited.filter((program) => !kept.includes(program))];
  return { plan: { ...before, programs, cleanUp: [] }, awaited };
}
