/**
 * A guest with a complete copy holds a lease from the node of that copy, because only that node can take it over. Pure.
 *
 *   its own node   probe sent ───────────── lease ─────────────► the guardian freezes the guest
 *   copy's node       answered … its servers end ───────────── hold ─────────────► the new guest gets its network
 *
 * The last answered probe was sent before the servers ended. So the old guest is frozen before the new one can be seen, if
 * the two clocks run at a similar speed. The data does not depend on that: `disk-copy.ts` protects it without clocks.
 *
 * The store need not be asked, and a wrong suspicion costs a boot but no data. A daemon could not answer the probes,
 * because it may be killed, and the servers of disks end for each snapshot. The price is one more process and port for
 * each copy, and a guest that is frozen while that node gets no processor time.
 */
import type { VmDiskCopy } from "#model/vm/vm-placement.ts";

export const PROBE_INTERVAL_MS = 500;
/** It counts from when the probe was sent. */
export const COPY_LEASE_MS = 2_000;
/** The margin is for a guardian that is late. */
export const NETWORK_HOLD_MS = COPY_LEASE_MS + 500;
/** The node of a copy reports this reason while no relay holds its lease. A guest that depends on it cannot be running. */
export const LEASE_UNUSED = "disk_copy_unused";

/**
 * The copy's node may take over at once. Otherwise, the guest may have the lease of its own node, which must end first:
 * just after a move, and for a job.
 */
export function isLeased({ epoch, leasedEpoch }: VmDiskCopy): boolean {
  return leasedEpoch === epoch;
}
