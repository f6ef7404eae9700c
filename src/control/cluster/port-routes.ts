/**
 * Routes of published ports, for all nodes. One loop follows the store for all watchers, which get changes at most a
 * few times per second.
 */
import { isDeepStrictEqual } from "node:util";
import type { Clock } from "#base/clock.ts";
import { pause } from "#base/waiting.ts";
import { createWakeSignal, type WakeSignal } from "#base/wake-signal.ts";
import { answersOnEveryNode, type PortRoute } from "#model/vm/port-route.ts";
import type { Vm } from "#model/vm/vm.ts";
import { fixedPortsOf } from "#model/vm/vm-network.ts";
import type { StoreChange, StoreView } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";

export interface PortRoutes {
  /** Yields all routes, at once and after every change. Ends when the signal is aborted. */
  watch(signal: AbortSignal): AsyncIterable<readonly PortRoute[]>;
  /** Ends when the signal is aborted. */
  follow(signal: AbortSignal): Promise<void>;
}

export interface PortRoutesOptions {
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe">;
  readonly clock: Clock;
}

const SETTLE_MS = 200;

export function createPortRoutes({ cache, clock }: PortRoutesOptions): PortRoutes {
  let routes: readonly PortRoute[] | undefined;
  const watchers = new Set<WakeSignal>();

  function mayHaveChanged({ everything, nodeIds, vmIds }: StoreChange): boolean {
    if (everything || nodeIds.size > 0) return true;
    const { publishingVmIds } = cache.snapshot();
    const routed = new Set(routes?.map(({ vmId }) => vmId));
    return vmIds.values().some((vmId) => publishingVmIds.has(vmId) || routed.has(vmId));
  }

  return {
    async follow(signal) {
      for await (const change of cache.subscribe(signal)) {
        if (!mayHaveChanged(change)) continue;
        const next = planPortRoutes(cache.snapshot());
        if (!isDeepStrictEqual(next, routes)) {
          routes = next;
          for (const watcher of watchers) watcher.wake();
        }
        await pause(clock, SETTLE_MS, signal);
      }
    },
    async *watch(signal) {
      let seen: readonly PortRoute[] | undefined;
      const changed = createWakeSignal(clock);
      watchers.add(changed);
      try {
        while (!signal.aborted) {
          if (routes === seen) await changed.wait(signal);
          else if (routes !== undefined) yield (seen = routes);
        }
      } finally {
        watchers.delete(changed);
      }
    },
  };
}

/**
 * Only for running guests. An adopted orphan has not passed the scheduler, so two VMs may have the same port. The older
 * one then keeps it. Pure.
 */
export function planPortRoutes(view: Pick<StoreView, "publishingVmIds" | "vm" | "node">): readonly PortRoute[] {
  const vms = [...view.publishingVmIds].flatMap((vmId) => view.vm(vmId) ?? []);
  const owners = new Map<number, string>();
  return vms
    .toSorted((left, right) => left.intent.createTimeMs - right.intent.createTimeMs)
    .flatMap((vm) => routesOf(vm, view.node(vm.placement?.nodeId ?? "")?.apiAddress))
    .filter(({ hostPort, vmId }) => owners.getOrInsert(hostPort, vmId) === vmId);
}

function routesOf({ intent, placement, status }: Vm, nodeAddress: string | undefined): readonly PortRoute[] {
  if (placement?.nodeId === undefined || nodeAddress === undefined || status.publishedPorts.length === 0) return [];
  const { nodeId, epoch } = placement;
  return fixedPortsOf(intent.spec.network)
    .filter(answersOnEveryNode)
    .map(({ hostAddress, hostPort }) => ({
      vmId: intent.id,
      vmName: intent.name,
      epoch,
      nodeId,
      nodeAddress,
      hostAddress,
      hostPort,
    }));
}
