/**
 * Follows the log of a VM from node to node, because each node only has the output of its own guests. Ends when the VM
 * was deleted.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { Machines } from "#agent/machines.ts";

export interface FollowVmLogOptions {
  readonly vmId: string;
  /** How much of the stored log comes first. */
  readonly tail: { readonly tailBytes: number; readonly tailLines?: number };
  readonly machines: Pick<Machines, "readLog">;
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe">;
  readonly clock: Clock;
}

/** A node learns about a VM a moment after it was placed there. */
const RETRY_MS = 200;

/** @throws BlixardError as `Machines.readLog` */
export async function* followVmLog(
  { vmId, tail, machines, cache, clock }: FollowVmLogOptions,
  signal: AbortSignal,
): AsyncGenerator<{ readonly data: Uint8Array; readonly skippedBytes: number }, void> {
  const nodeOf = (): string | undefined => cache.snapshot().placements.get(vmId)?.value.nodeId;
  const isDeleted = (): boolean => cache.snapshot().vm(vmId) === undefined;

  async function waitUntil(condition: () => boolean, ended: AbortSignal): Promise<void> {
    for await (const _change of cache.subscribe(ended)) if (condition()) return;
  }

  let options: { follow: boolean; tailBytes: number; tailLines?: number } = { follow: true, ...tail };
  for (let hasMoved = false; ; hasMoved = true) {
    const nodeId = nodeOf();
    const moved = new AbortController();
    void waitUntil(() => nodeOf() !== nodeId, moved.signal).then(() => moved.abort());
    try {
      yield* machines.readLog(vmId, options, AbortSignal.any([signal, moved.signal]));
      if (!moved.signal.aborted) return;
    } catch (error) {
      const isExpectedSoon = hasMoved && error instanceof BlixardError && error.code === "VM_NOT_ON_NODE";
      if (!moved.signal.aborted && !isExpectedSoon) throw error;
      await pause(clock, RETRY_MS, signal);
    } finally {
      moved.abort();
    }
    await waitUntil(() => isDeleted() || nodeOf() !== undefined, signal);
    if (isDeleted()) return;
    options = { follow: true, tailBytes: 0 };
  }
}
