/** Copies of disks that QEMU makes while the guest runs. Each is a job of QEMU, with a block node as its target. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause, succeeds } from "#base/waiting.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { query } from "../monitor/qmp-query.ts";

export interface BlockJobOptions {
  readonly execute: Execute;
  readonly clock: Clock;
  readonly signal?: AbortSignal;
}

const POLL_MS = 50;

/**
 * @param wanted `ready`: the copy is equal, and stays so. `concluded`: it has ended
 * @throws BlixardError HYPERVISOR_FAILED if the copy failed; the signal's reason
 */
export async function awaitBlockJob(
  { execute, clock, signal }: BlockJobOptions,
  id: string,
  wanted: "ready" | "concluded",
): Promise<void> {
  for (;;) {
    signal?.throwIfAborted();
    const job = (await query(execute, "query-jobs")).find((each) => each.id === id);
    if (job === undefined || job.status === "concluded") {
      await execute("job-dismiss", { id }).catch(() => undefined);
      if (wanted === "concluded" && job?.error === undefined) return;
      throw new BlixardError("HYPERVISOR_FAILED", `${id} could not be copied: ${job?.error ?? "the copy ended"}`);
    }
    if (job.status === wanted) return;
    await pause(clock, POLL_MS, signal);
  }
}

/** Ends a copy that is not needed. It may be one of an earlier daemon, or may not exist. */
export async function cancelBlockJob({ execute, clock }: BlockJobOptions, id: string, target: string): Promise<void> {
  await succeeds(execute("block-job-cancel", { device: id, force: true }));
  await awaitBlockJob({ execute, clock }, id, "concluded").catch(() => undefined);
  await succeeds(execute("blockdev-del", { "node-name": target }));
}
