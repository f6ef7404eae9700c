/** Reads the log of a VM from its node, which has the parts from earlier nodes too. */
import type { Clock } from "#base/clock.ts";
import { toBlixardError, isPassing } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import { earlierStays } from "#model/vm/vm-log.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { LogChunk, Machines, ReadLogOptions } from "#agent/machines.ts";

export interface FollowVmLogOptions {
  readonly vmId: string;
  /** This much of the stored log is sent first. */
  readonly tail: { readonly tailBytes: number; readonly tailLines?: number };
  readonly machinesOf: (vmId: string) => Pick<Machines, "readLog">;
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe">;
  readonly clock: Clock;
}

/** A node learns about a VM a moment after it was placed there, and a daemon needs a second to restart. */
const RETRY_MS = 250;

/** @throws BlixardError as `Machines.readLog` */
export function readStoredLog(source: FollowVmLogOptions, signal: AbortSignal): AsyncIterable<LogChunk> {
  return readOnNode(source, { follow: false, ...source.tail }, signal);
}

function readOnNode(
  { vmId, machinesOf, cache, clock }: FollowVmLogOptions,
  options: ReadLogOptions,
  signal: AbortSignal,
) {
  const view = cache.snapshot();
  const earlier = earlierStays(view.placements.get(vmId)?.value, (id) => view.node(id)?.alive === true, clock.now());
  return machinesOf(vmId).readLog(vmId, { ...options, ...(earlier.length > 0 && { earlier }) }, signal);
}

/**
 * Follows the VM from node to node, and continues on each where it was. Once it has begun, it waits for a node that
 * restarts or is lost. Ends when the VM was deleted.
 * @throws BlixardError as `Machines.readLog`
 */
export async function* followVmLog(source: FollowVmLogOptions, signal: AbortSignal): AsyncGenerator<LogChunk, void> {
  const { vmId, cache, clock } = source;
  const placementOf = () => cache.snapshot().placements.get(vmId)?.value;
  const nodeOf = (): string | undefined => placementOf()?.nodeId;
  const isDeleted = (): boolean => cache.snapshot().vm(vmId) === undefined;

  async function waitUntil(condition: () => boolean, ended: AbortSignal): Promise<void> {
    for await (const _change of cache.subscribe(ended)) if (condition()) return;
  }

  let options: ReadLogOptions = { follow: true, ...source.tail };
  for (let hasBegun = false; ; hasBegun = true) {
    const { nodeId, epoch } = placementOf() ?? {};
    const moved = new AbortController();
    const leave = (): void => moved.abort();
    waitUntil(() => nodeOf() !== nodeId || placementOf()?.epoch !== epoch, moved.signal).then(leave, leave);
    try {
      for await (const chunk of readOnNode(source, options, AbortSignal.any([signal, moved.signal]))) {
        options = { follow: true, tailBytes: 0, after: chunk.end ?? options.after };
        hasBegun = true;
        yield chunk;
      }
      if (!moved.signal.aborted) return;
    } catch (error) {
      const failure = toBlixardError(error);
      const mayPass = isPassing(failure) || failure.code === "VM_NOT_ON_NODE";
      if (!moved.signal.aborted && !(hasBegun && mayPass)) throw error;
      if (!(await pause(clock, RETRY_MS, signal))) return;
    } finally {
      moved.abort();
    }
    await waitUntil(() => isDeleted() || nodeOf() !== undefined, signal);
    if (isDeleted()) return;
  }
}
