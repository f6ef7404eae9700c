/**
 * Sends all current VMs, then every change. Per watcher, only the IDs of changed VMs are queued. A slow reader gets the
 * latest state of each VM and misses only intermediate ones.
 */
import type { Vm } from "#model/vm/vm.ts";
import type { StoreChange, StoreView } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";

type VmWatchEvent =
  | { readonly case: "changed"; readonly value: Vm }
  | { readonly case: "deleted"; readonly value: string }
  /** All existing VMs were sent. */
  | { readonly case: "synced"; readonly value: object };

/** A VM that no longer matches is reported as deleted. */
export async function* watchVms(
  cache: Pick<WatchCache, "snapshot" | "subscribe">,
  matches: (vm: Vm) => boolean,
  signal: AbortSignal,
): AsyncGenerator<VmWatchEvent> {
  const sent = new Map<string, Vm>();
  let synced = false;
  for await (const change of cache.subscribe(signal)) {
    for (const vmId of idsToLookAt(change, cache.snapshot(), sent)) {
      // Each VM is looked up again, because sending the previous one may have taken a while.
      const vm = cache.snapshot().vm(vmId);
      if (vm !== undefined && matches(vm)) {
        if (sent.get(vmId) === vm) continue;
        sent.set(vmId, vm);
        yield { case: "changed", value: vm };
      } else if (sent.delete(vmId)) {
        yield { case: "deleted", value: vmId };
      }
    }
    if (!synced) yield { case: "synced", value: {} };
    synced = true;
  }
}

function idsToLookAt(change: StoreChange, view: StoreView, sent: ReadonlyMap<string, Vm>): Iterable<string> {
  if (change.everything) return new Set([...view.intents.keys(), ...sent.keys()]);
  // Losing a node changes no record of its VMs, but their state.
  const onNodes = [...change.nodeIds].flatMap((nodeId) => [...view.vmIdsOnNode(nodeId)]);
  return onNodes.length === 0 ? change.vmIds : new Set([...change.vmIds, ...onNodes]);
}
