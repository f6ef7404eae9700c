/** Records what happens to the members of groups and services. Their own records are deleted with them. */
import type { Clock } from "#base/clock.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf } from "#kinds/declared/group/versions.ts";
import { serviceKind, serviceOf, vmsOf } from "#kinds/declared/network/service.ts";
import { membersWithServices, servicesOf } from "#kinds/declared/network/vm-services.ts";
import { LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import { NO_HISTORY, type Observation, type ObservedMember, observeMembers } from "#model/group/serving-history.ts";
import { whyNotServing } from "#model/network/service-members.ts";
import { type Standing, standingOf } from "#model/network/serving.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { recordServingHistories } from "#store/repositories/history-repository.ts";
import { outcomeOfBatch, planEach, type ReconcilePass, type Reconciler } from "../loop/reconciler.ts";

/** A node is declared dead when it has been silent for about this long, or when its lease ends. */
const SILENCE_MS = 2_000;

/** After the store is back, the leases of the former leader and of dead nodes last once more. This waits for both. */
const RETURN_MS = 2 * LEASE_TTL_MS;

export interface HistoryReconcilerOptions extends Pick<WatchCache, "unheardSinceMs"> {
  readonly store: KeyValueStore;
  readonly clock: Clock;
}

export function createHistoryReconciler({ store, clock, unheardSinceMs }: HistoryReconcilerOptions): Reconciler {
  /** A loss that this term finds before the monotonic time `untilMs` may have happened at any time since `sinceMs`. */
  let unwatched: { readonly sinceMs: number | undefined; readonly untilMs: number } | undefined;

  /** Call it before this term has saved the measured time. A short gap is only an election. */
  function findUnwatchedSinceMs({ measuredTime }: StoreView): number | undefined {
    const heardTimeMs = unheardSinceMs(RETURN_MS);
    if (heardTimeMs === undefined || measuredTime === undefined) return undefined;
    const sinceMs = Math.round(Math.max(heardTimeMs, measuredTime.timeMs));
    return clock.now() - sinceMs > LEASE_TTL_MS ? sinceMs : undefined;
  }

  return {
    name: "serving_history",
    kinds: [groupKind.name, serviceKind.name],
    termEnded() {
      unwatched = undefined;
    },
    async reconcile(pass) {
      unwatched ??= { sinceMs: findUnwatchedSinceMs(pass.view()), untilMs: clock.monotonicMs() + RETURN_MS };
      const unwatchedSinceMs = clock.monotonicMs() < unwatched.untilMs ? unwatched.sinceMs : undefined;
      const changes = await planEach(pass, scopeOf(pass.view(), pass), (objectId) => {
        const previous = pass.view().servingHistories.get(objectId);
        const known = previous?.value ?? NO_HISTORY;
        const observation = observe(pass.view(), objectId, Math.round(clock.now()));
        if (observation === undefined) return previous === undefined ? [] : { objectId, previous, next: undefined };
        const next = observeMembers(known, { ...observation, unwatchedSinceMs });
        return next === known ? [] : { objectId, previous, next };
      });
      return outcomeOfBatch("recorded", await recordServingHistories(store, pass.term, changes));
    },
  };
}

function scopeOf(view: StoreView, { vmIds, objectIds }: ReconcilePass): ReadonlySet<string> {
  if (vmIds === undefined || objectIds === undefined) {
    const objects = [...view.objects(groupKind), ...view.objects(serviceKind)];
    return new Set([...view.servingHistories.keys(), ...objects.map(({ metadata }) => metadata.id)]);
  }
  const ids = new Set(objectIds);
  for (const vm of [...vmIds].flatMap((id) => view.vm(id) ?? [])) {
    if (vm.intent.owner !== undefined) ids.add(vm.intent.owner.id);
    for (const { id } of servicesOf(view, vm)) ids.add(id);
  }
  // A VM that is gone, or has other labels, no longer says where it belonged.
  for (const vmId of vmIds) for (const id of view.historyIdsOf(vmId)) ids.add(id);
  return ids;
}

/** Undefined: there is no such group or service. */
function observe(view: StoreView, objectId: string, nowMs: number): Observation | undefined {
  function memberOf(vm: Vm, standing: Standing): ObservedMember {
    const { nodeId = "", move } = vm.placement ?? {};
    const homes = [nodeId, move?.reason === "node_lost" ? move.fromNodeId : ""].map((id) => view.node(id));
    const dead = homes.find((node) => node?.verdict === "dead");
    return { vm, ...standing, deathTimeMs: dead && nowMs - (dead.alive ? SILENCE_MS : LEASE_TTL_MS) };
  }

  const group = view.objectById(groupKind, objectId);
  if (group !== undefined) {
    const members = membersWithServices(view, objectId).map(({ vm, services }) =>
      memberOf(vm, standingOf(vm, services)),
    );
    return { members, isWanted: assignedOf(group).count > 0, nowMs };
  }
  const stored = view.objectById(serviceKind, objectId);
  if (stored === undefined) return undefined;
  const service = serviceOf(stored);
  const members = vmsOf(view, service)
    // A service does not ask for the liveness check.
    .map((vm) =>
      memberOf(vm, whyNotServing(service, vm) === "" ? { phase: "serving", problem: "" } : standingOf(vm, [service])),
    );
  return { members, isWanted: true, nowMs };
}
