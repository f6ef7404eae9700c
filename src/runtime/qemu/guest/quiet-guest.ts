/**
 * Waits until a guest is quiet. A guest that is ready still starts services for a while. If it were saved then, each VM
 * from the template would do the same work again.
 */
import type { Clock } from "#base/clock.ts";

const STEP_MS = 500;
/** Services often start a second after others. */
const QUIET_STEPS = 4;
const QUIET_CPU_SHARE = 0.05;
/** A guest that always works is saved after this time. */
const LIMIT_MS = 30_000;

/**
 * @param readCpuSeconds CPU time that the guest's hypervisor has used
 * @throws the signal's reason
 */
export async function untilQuiet(readCpuSeconds: () => number, clock: Clock, signal: AbortSignal): Promise<void> {
  const startMs = clock.monotonicMs();
  let quietSteps = 0;
  let last = { timeMs: startMs, cpuSeconds: readCpuSeconds() };
  while (quietSteps < QUIET_STEPS && last.timeMs - startMs < LIMIT_MS) {
    await clock.delay(STEP_MS, signal);
    const next = { timeMs: clock.monotonicMs(), cpuSeconds: readCpuSeconds() };
    const share = ((next.cpuSeconds - last.cpuSeconds) * 1000) / (next.timeMs - last.timeMs);
    quietSteps = share <= QUIET_CPU_SHARE ? quietSteps + 1 : 0;
    last = next;
  }
}
