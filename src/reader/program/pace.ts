/** Says how often the reader reports, and how much of its time one project gets. */
import { createTokenBucket, type TokenBucket } from "#base/token-bucket.ts";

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
