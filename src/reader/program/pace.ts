/** Says how often the reader reports, and how much one project gets of its time and of the daemon's. */
import { createTokenBucket, type TokenBucket } from "#base/token-bucket.ts";
import { isFailure } from "#model/calls/observed-calls.ts";
import { SLOW_REQUEST_MS } from "#model/telemetry/trace-search.ts";
import type { Tree } from "./kept-requests.ts";

/** The reader reports its counts at the multiples of this in Unix time. */
export const COUNT_INTERVAL_MS = 2_000;

/** Each project may use half a core. */
export const cpuShare = { msPerSecond: 500, burstMs: 1_000 } as const;

/** @param cpuMs the processor time of this process. The time of the clock would blame a project for a busy machine */
export function createCpuShares(monotonicMs: () => number, cpuMs: () => number) {
  const allowances = new Map<string, TokenBucket>();
  const allowanceOf = (project: string): TokenBucket =>
    allowances.getOrInsertComputed(project, () =>
      createTokenBucket(cpuShare.burstMs, cpuShare.msPerSecond, monotonicMs),
    );
  return {
    charge(project: string, work: () => void): void {
      const beforeMs = cpuMs();
      work();
      allowanceOf(project).charge(cpuMs() - beforeMs);
    },
    /** Returns how long the project must not be read. */
    waitMs: (project: string): number => allowanceOf(project).waitMs(),
    keepOnly(projects: ReadonlySet<string>): void {
      for (const project of allowances.keys()) if (!projects.has(project)) allowances.delete(project);
    },
  };
}

/** A span costs the daemon far more than the reader. A project gets so many of slow and failed requests, and as many others. */
export const spanShare = { perSecond: 2_000, burst: 10_000 } as const;

/** Returns a function that says whether one project may report a tree. */
export function createSpanShare(): (tree: Tree) => boolean {
  let nowMs = 0;
  const newBucket = (): TokenBucket => createTokenBucket(spanShare.burst, spanShare.perSecond, () => nowMs);
  const [notable, ordinary] = [newBucket(), newBucket()];
  return ({ root, children }) => {
    nowMs = Math.max(nowMs, root.endTimeMs);
    const bucket = isFailure(root) || root.endTimeMs - root.startTimeMs >= SLOW_REQUEST_MS ? notable : ordinary;
    if (bucket.waitMs() > 0) return false;
    bucket.charge(1 + children.length);
    return true;
  };
}
