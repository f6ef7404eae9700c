/**
 * Clients would notice each state in between when services, certificates and routes take something from each other.
 * So those that belong to one handover are deferred together, and written together. Pure.
 *
 * Holding back the delivery to nodes instead would leave a route disabled when its server dies halfway.
 */
import { addIn } from "#base/maps.ts";
import { certificateKind } from "#kinds/declared/certificate/certificate.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";
import { routeKind } from "#kinds/declared/network/route.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import type { Step, Transition } from "./steps.ts";

export function servesClients({ kind }: ObjectName): boolean {
  return [serviceKind, certificateKind, routeKind].some(({ name }) => name === kind);
}

export type Handovers = ReturnType<typeof planHandovers>;

/** @param holdersOf returns the transitions that have what this one needs */
export function planHandovers(all: readonly Transition[], holdersOf: (one: Transition) => readonly Transition[]) {
  const transitions = all.filter(servesClients);
  const partners = new Map<string, Set<string>>();
  const users = new Map<string, Set<string>>();

  function tie(one: ObjectName, other: ObjectName): void {
    if (!servesClients(one) || !servesClients(other)) return;
    addIn(partners, pathOf(one), pathOf(other));
    addIn(partners, pathOf(other), pathOf(one));
  }

  for (const one of transitions) {
    for (const holder of holdersOf(one)) tie(one, holder);
    for (const used of one.uses ?? []) addIn(users, pathOf(used), pathOf(one));
  }
  for (const one of transitions.filter((each) => partners.has(pathOf(each))))
    for (const user of one.displaced ?? []) tie(one, user);
  const successors = transitions.filter((one) => {
    const holders = one.untilPruning === undefined ? [] : holdersOf(one);
    return holders.length > 0 && holders.every(isPruned);
  });
  // Where VMs are replaced, the new service of a route may have none that is ready.
  const contested = new Set(all.flatMap((one) => (one.isDeleted ? [] : holdersOf(one))));
  const replacesVms = all.some((one) => (one.kind === "vm" || one.kind === groupKind.name) && isPruned(one));
  const movers = replacesVms
    ? transitions
        .filter((one) => one.kind === serviceKind.name && isPruned(one) && !contested.has(one))
        .flatMap(({ displaced = [] }) => displaced)
    : [];
  // The same holds for a service that turns to the members of a group.
  const hasGroup = all.some((one) => one.kind === groupKind.name && !one.isDeleted);
  const selectors = replacesVms && hasGroup ? transitions.filter(({ changesOnlySelector }) => changesOnlySelector) : [];
  const awaiting = reach([...successors, ...movers, ...selectors].map(pathOf), partners, users);

  function joinRow(row: readonly Step[]): readonly Step[] {
    const firstPaths = new Map<string, string>();
    for (const path of row.map(({ change }) => pathOf(change)))
      if (!firstPaths.has(path)) for (const each of reach([path], partners)) firstPaths.set(each, path);
    return [...Map.groupBy(row, ({ change }) => firstPaths.get(pathOf(change))).values()].flatMap((steps) =>
      steps.map((step, index) => (steps[index - 1]?.change.project === step.change.project ? joined(step) : step)),
    );
  }

  return {
    tie,
    hasPartner: (one: Transition): boolean => partners.has(pathOf(one)),
    /** An old service goes on serving until the VMs of its successor are ready. */
    awaitsPruning: (one: Transition): boolean => one.untilPruning !== undefined && awaiting.has(pathOf(one)),
    /** Brings the steps of each handover together. It moves none past a step of another kind, which may depend on it. */
    join(steps: readonly Step[]): readonly Step[] {
      const row: Step[] = [];
      const earlier = steps.flatMap((step) => {
        if (step.stage.kind !== "handover" || !servesClients(step.change) || step.isBlocked)
          return [...joinRow(row.splice(0)), step];
        row.push(step);
        return [];
      });
      return [...earlier, ...joinRow(row)];
    },
  };
}

function joined(step: Step): Step {
  return step.stage.kind === "handover" ? { ...step, stage: { ...step.stage, joinsPrevious: true } } : step;
}

function isPruned({ isDeleted = false, step }: Transition): boolean {
  return isDeleted && step !== undefined;
}

function reach(starts: readonly string[], ...links: ReadonlyMap<string, ReadonlySet<string>>[]): ReadonlySet<string> {
  const found = new Set(starts);
  for (const path of found) for (const each of links) for (const next of each.get(path) ?? []) found.add(next);
  return found;
}
