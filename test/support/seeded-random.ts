/** Reproducible random numbers (mulberry32). */
import { spawnSync } from "node:child_process";

export interface SeededRandom {
  /** 0 (inclusive) to 1. */
  next(): number;
  /** An integer from 0 to `bound` (exclusive). */
  below(bound: number): number;
  between(minimum: number, maximum: number): number;
  chance(probability: number): boolean;
  pick<T>(values: readonly T[]): T;
}

/**
 * The seed follows from the files of the commit, so a failure repeats until it is fixed, and each change
 * tries new cases. `BLIXARD_TEST_SEED` sets another one.
 */
export function testSeed(): number {
  const chosen = process.env["BLIXARD_TEST_SEED"];
  if (chosen !== undefined) return Number(chosen);
  const { stdout } = spawnSync("git", ["log", "-1", "--format=%T"], { cwd: import.meta.dirname, encoding: "utf8" });
  return Number.parseInt(`0${(stdout ?? "").slice(0, 7)}`, 16);
}

export function createSeededRandom(seed: number): SeededRandom {
  let state = seed >>> 0;
  function next(): number {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 4_294_967_296;
  }
  const below = (bound: number): number => Math.floor(next() * bound);
  return {
    next,
    below,
    between: (minimum, maximum) => minimum + next() * (maximum - minimum),
    chance: (probability) => next() < probability,
    pick(values) {
      const value = values[below(values.length)];
      if (value === undefined) throw new Error("nothing to pick from");
      return value;
    },
  };
}
