/** Runs many seeds, on several threads. */
import { once } from "node:events";
import { availableParallelism } from "node:os";
import { setFlagsFromString } from "node:v8";
import { Worker } from "node:worker_threads";
import { ENGINE_FLAGS, SEMI_SPACE_MIB } from "#test/support/engine-flags.ts";
import { mixOf, type RunName } from "./mixes.ts";
import type { RunResult } from "./simulate.ts";

export interface ExploreOptions {
  /** It is asked before each run, so it can end at a deadline or after a failure. */
  readonly seeds: Iterator<number>;
  /** Default: the seed decides. */
  readonly mix?: RunName | undefined;
  /** Default: one for each processor. */
  readonly threads?: number | undefined;
  /** The name of an entry in `planted-bugs.ts`. The product's code then has that bug. */
  readonly bug?: string | undefined;
  readonly onResult: (result: RunResult) => void;
}

/** The young generation has three parts of the size of a semi-space. */
const YOUNG_GENERATION_MB = 3 * SEMI_SPACE_MIB;

export async function explore({
  seeds,
  mix,
  threads = availableParallelism(),
  bug,
  onResult,
}: ExploreOptions): Promise<void> {
  for (const flag of ENGINE_FLAGS) setFlagsFromString(flag);
  async function work(): Promise<void> {
    const resourceLimits = { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB };
    await using worker = new Worker(new URL("explore-thread.ts", import.meta.url), { workerData: bug, resourceLimits });
    for (let next = seeds.next(); next.done !== true; next = seeds.next()) {
      worker.postMessage({ seed: next.value, mix: mix ?? mixOf(next.value) }, []);
      const [result] = await once(worker, "message");
      onResult(result as RunResult);
    }
  }
  await Promise.all(Array.from({ length: threads }, work));
}

export function describeFailure({ seed, mix, failure }: RunResult): string {
  const replay = `To see its whole history: npm run simulate -- --mix ${mix} --seed ${seed}`;
  return [`Seed ${seed} has failed: ${failure?.message}`, ...(failure?.history ?? []), replay].join("\n");
}
