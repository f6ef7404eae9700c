/** Runs jobs side by side, as many as the machine has slots for, and prints their results. */
import { availableParallelism } from "node:os";
import { ensureAppArmorProfile } from "#daemon/apparmor-profile.ts";
import { isWaived, WAIVED } from "#test/support/capability.ts";
import { type Job, NO_TESTS, type Outcome } from "./job.ts";
import { judge } from "./judge.ts";
import type { Need, Provision } from "./needs/need.ts";
import { provide } from "./needs/provide.ts";
import { explain, printOutcomes } from "./report.ts";
import { runProcess } from "./run-process.ts";

/** Most files wait for guests and timers half of the time, so more of them run than there are processors. */
const SLOTS = availableParallelism() + 2;

type Batch = readonly [Job, ...Job[]];

/** Starts the jobs in their order. After an abort of `signal`, jobs that have not ended have no outcome. */
export async function runJobs(jobs: readonly Job[], signal: AbortSignal): Promise<Outcome[]> {
  // Jobs inherit it. Their nodes could not load it, because `isolate` hides the kernel's interface for that.
  await ensureAppArmorProfile();
  await using provided = new AsyncDisposableStack();
  const provisions = new Map<Need, Promise<Provision>>();
  const outcomes: Outcome[] = [];
  const running = new Map<Promise<void>, number>();

  /** Each need is provided once, just before its first job. */
  async function provideFor({ needs }: Job): Promise<Provision[]> {
    const found = [];
    for (const need of needs) {
      const provision = provisions.get(need) ?? provide(need, provided);
      provisions.set(need, provision);
      found.push(await provision);
    }
    return found;
  }

  function finish(ended: readonly Outcome[]): void {
    if (signal.aborted) return;
    outcomes.push(...ended);
    printOutcomes(ended, `${outcomes.length}/${jobs.length}`);
  }

  for (const batch of toBatches(jobs)) {
    const [first] = batch;
    const waived = first.needs.filter(isWaived);
    if (waived.length > 0) {
      finish(withoutRun(batch, "waived", `${WAIVED}${waived.join(", ")}`));
      continue;
    }
    const slots = Math.min(first.slots, SLOTS);
    while (running.values().reduce((sum, taken) => sum + taken, slots) > SLOTS) await Promise.race(running.keys());
    if (signal.aborted) break;
    try {
      const found = await provideFor(first);
      // That can take minutes, and a process would not learn of an abort that came before it.
      if (signal.aborted) break;
      const run: Promise<void> = runProcess(batch, found, signal)
        .then((end) => finish(judge(batch, end)))
        .finally(() => running.delete(run));
      running.set(run, slots);
    } catch (error) {
      finish(withoutRun(batch, "failed", `${explain(error)}\nBLIXARD_TEST_WAIVE=${first.needs.join(",")} skips it.`));
    }
  }
  await Promise.all(running.keys());
  return outcomes;
}

/** A shared process starts where its first job is. Its files are sorted, so that each run has the same order. */
function toBatches(jobs: readonly Job[]): Batch[] {
  const groups = Map.groupBy(jobs, (job) => job.sharedProcess ?? job).values();
  return [...groups].flatMap((group) => {
    const [first, ...others] = group.toSorted((a, b) => (a.name < b.name ? -1 : 1));
    return first === undefined ? [] : [[first, ...others] as const];
  });
}

function withoutRun(batch: Batch, result: Outcome["result"], detail: string): Outcome[] {
  return batch.map((job) => ({ job, result, durationMs: 0, tests: NO_TESTS, details: [detail] }));
}

/** Aborted by Ctrl-C or SIGTERM. A second signal ends the process at once. */
export function untilInterrupted(): AbortSignal {
  const interrupted = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => interrupted.abort());
  return interrupted.signal;
}
