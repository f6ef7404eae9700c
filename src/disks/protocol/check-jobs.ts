/** Finds out whether the hypervisor still passes each write on to the relay. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { BlockJobs } from "../ports.ts";

const POLL_MS = 5;
const MAXIMUM_SETUP_MS = 20_000;

/** Resolves with whether all jobs are ready. @throws BlixardError HYPERVISOR_FAILED if one has ended */
export async function checkJobs(jobs: BlockJobs): Promise<boolean> {
  const found = await jobs.list();
  const failed = found.find(({ state }) => state === "failed");
  if (failed === undefined && found.length === jobs.diskNames().length)
    return found.every(({ state }) => state === "ready");
  throw new BlixardError("HYPERVISOR_FAILED", `a disk could not be copied: ${failed?.error ?? "the copy ended"}`);
}

/** Newer versions of QEMU pass a write on at once only after the job has set itself up. */
export async function awaitJobs(jobs: BlockJobs, clock: Clock): Promise<void> {
  const untilMs = clock.monotonicMs() + MAXIMUM_SETUP_MS;
  while (!(await checkJobs(jobs))) {
    if (clock.monotonicMs() > untilMs) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the copy does not begin");
    await clock.delay(POLL_MS);
  }
}
