/** How long each job took when it last passed on this machine, in any checkout. It only decides the order of jobs. */
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { findCacheDir } from "../setup/cache-dir.mjs";
import type { Outcome } from "./job.ts";

/** Milliseconds, by the name of the job. */
export type Durations = Readonly<Record<string, number>>;

const path = join(findCacheDir(process.env), "test-durations.json");

export function readDurations(): Durations {
  return existsSync(path) ? (JSON.parse(readFileSync(path, "utf8")) as Durations) : {};
}

/** Replaces the file in one step, because a run in another checkout may read it at any moment. */
export function saveDurations(outcomes: readonly Outcome[]): void {
  const passed = outcomes.filter(({ result }) => result === "passed");
  const measured = Object.fromEntries(passed.map(({ job, durationMs }) => [job.name, Math.round(durationMs)]));
  const partial = `${path}.${process.pid}`;
  writeFileSync(partial, JSON.stringify({ ...readDurations(), ...measured }, undefined, 1), { flush: true });
  renameSync(partial, path);
}
