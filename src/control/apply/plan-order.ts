/**
 * Checks that the objects of an apply fit together in the end, and finds an order that leads there. Pure.
 *
 *   steps that need nothing from others ─► for each other step: its holders give way, then the step ─► other deletions
 *
 * A holder gives way by its deletion, by its own change, or by a release of what it does not keep. A release takes
 * nothing, so it never waits, and a swap needs no special case. If a node has to act first, the step is marked as
 * waiting, and a later plan finds it free.
 *
 * Deleting first would take a service down before its successor is known to work, and deleting last would refuse every
 * rename.
 */
import { addIn } from "#base/maps.ts";
import { flatMapInTurns, type Turns } from "#base/turns.ts";
import { collide, findHolders, isSameClaim } from "#kinds/claims.ts";
import { rivalsOf } from "#kinds/declared/ingress-claims.ts";
import { type Claim, type ObjectName, pathOf } from "#kinds/kind.ts";
import { titleOfObject, valueTaken } from "#kinds/object-errors.ts";
import { createClaimIndex } from "./claims.ts";
import { planHandovers } from "./handovers.ts";
import type { Pool } from "./pools.ts";
import type { Attempt, Need, Planning, Step, Transition, Way } from "./steps.ts";

/**
 * What freeing a resource does to its holder. An apply chooses the earliest entry that it can. Disks come before a guest
 * because the file prunes them in any case, with the user's consent, while the guest is meant to go on serving.
 */
const HARMS = ["none", "loses_nothing", "deletes_early", "deletes_disks_early", "stops_guest"] as const;
type Harm = (typeof HARMS)[number];

function harmOf(holder: Transition, way: Way, mustYieldAnyway: boolean): Harm {
  if (way.step === undefined) return "none";
  if (way.stopsGuest) return "stops_guest";
  if (!holder.isDeleted || mustYieldAnyway) return "loses_nothing";
  return way.step.change.lostDisks.length > 0 ? "deletes_disks_early" : "deletes_early";
}

export interface Order {
  readonly steps: readonly Step[];
  /** See `ApplyPlan.waits`. */
  readonly waits: readonly string[];
}

/** Reports each claim that two objects would have in the end. */
export function checkClaims({ view, isInApply }: Planning, transitions: readonly Transition[], attempt: Attempt): void {
  const final = createClaimIndex<Transition>();
  const has = ({ held }: Transition, claim: Claim): boolean => held.some((each) => isSameClaim(each, claim));
  const claims = transitions.flatMap((one) => one.wanted.map((claim) => ({ one, claim, isKept: has(one, claim) })));
  function requireFree(one: Transition, claim: Claim): void {
    const outsiders = one.step === undefined ? [] : findHolders(view, claim).filter((holder) => !isInApply(holder));
    const holder = final.find(claim).find((other) => other !== one) ?? outsiders[0];
    if (holder === undefined) return;
    attempt(one.index, () => {
      throw valueTaken(claim, holder, one.project);
    });
  }
  // The newcomer gets the problem.
  for (const { one, claim } of claims.toSorted((a, b) => Number(b.isKept) - Number(a.isKept))) {
    for (const rival of rivalsOf(view, claim)) requireFree(one, rival);
    final.add(one, [claim]);
  }
  for (const one of transitions) for (const claim of one.withdrawn ?? []) requireFree(one, claim);
}

/** @param transitions each comes after what it uses, and each deletion before what it uses */
export async function planOrder(
  planning: Planning,
  transitions: readonly Transition[],
  attempt: Attempt,
  turns: Turns,
): Promise<Order> {
  const byPath = new Map(transitions.map((each) => [pathOf(each), each]));
  const among = (objects: readonly ObjectName[] = []) => objects.flatMap((each) => byPath.get(pathOf(each)) ?? []);
  const holders = createClaimIndex<Transition>();
  for (const each of transitions) holders.add(each, each.held);
  const holdersOf = (one: Transition, claims: readonly Claim[] = []) =>
    claims.flatMap((need) => holders.find(need).flatMap((holder) => (holder === one ? [] : { holder, need })));
  const conflictsOf = (one: Transition) => [
    ...(one.ownNeeds ?? []).map((need) => ({ holder: one, need })),
    ...holdersOf(one, one.borrowed),
    // A holder that keeps it is a problem already.
    ...holdersOf(one, [
      ...one.wanted.flatMap((claim) => rivalsOf(planning.view, claim)),
      ...(one.withdrawn ?? []),
    ]).filter(({ holder, need }) => !holder.wanted.some((kept) => collide(kept, need))),
  ];
  const handovers = planHandovers(transitions, (one) => conflictsOf(one).map(({ holder }) => holder));
  const isDeferred = (one: Transition): boolean => planning.header.deferPruning && handovers.awaitsPruning(one);
  const steps = new Set<Step>();
  const waits = new Set<string>();
  /** These transitions have their place in the order. The value says what they wait for. */
  const ordered = new Map<Transition, string>();
  /** These come before all handovers. */
  const early = new Set<Transition>();
  const yielded = new Set<Transition>();
  /** The keys and values are paths: see `Step.takers` and `Step.givers`. */
  const takersOf = new Map<string, Set<string>>();
  const giversOf = new Map<string, Set<string>>();
  const accounts = new Map<Pool, Account>();
  const accountOf = (pool: Pool) => accounts.getOrInsertComputed(pool, () => ({ free: pool.free, late: 0, wait: "" }));
  const demandsOf = ({ growth }: Transition) => [...growth].filter(([, amount]) => amount > 0);
  const isWritten = (one: Transition): boolean => one.step !== undefined && ordered.get(one) === "" && !isDeferred(one);

  function append(step: Step | undefined, wait: string): void {
    if (wait !== "") waits.add(wait);
    if (step === undefined) return;
    step.change.waitsFor ||= wait;
    steps.add(step);
  }

  /** Returns what the taker has to wait for, or an empty text. */
  function makeWay(holder: Transition, taker: Transition, need: Need, reason: string): string {
    if (holder.isDeleted) addIn(takersOf, pathOf(holder), pathOf(taker));
    else if (holder !== taker && isWritten(holder)) addIn(giversOf, pathOf(taker), pathOf(holder));
    const way = holder.giveWay(need, isWritten(holder));
    way?.check?.(reason);
    const earlier = holder.isDeleted ? makeWayFor(holder, taker, reason) : "";
    if (way?.step !== undefined) way.step.change.reason ||= reason;
    append(way?.step, earlier);
    const wait = way?.wait ?? earlier;
    if (wait !== "") waits.add(wait);
    if (way?.stopsGuest && holder.step !== undefined) holder.step.change.waitsFor = wait;
    yielded.add(holder);
    return wait;
  }

  function makeWayFor(one: Transition, taker = one, reason?: string): string {
    const free = (holder: Transition, need: Need): string =>
      makeWay(holder, taker, need, reason ?? `${titleOfObject(one)} needs ${need.description}`);
    return firstOf([
      ...conflictsOf(one).map(({ holder, need }) => free(holder, need)),
      ...among(one.displaced).map((holder) => free(holder, { description: "its place on a node" })),
    ]);
  }

  /** The last one is taken first. */
  function findGivers(pool: Pool): Transition[] {
    const contested = new Set(
      transitions.flatMap((each) => (each.isDeleted ? [] : conflictsOf(each))).map(({ holder }) => holder),
    );
    const givers = transitions.flatMap((giver) => {
      const way = (giver.growth.get(pool) ?? 0) < 0 ? giver.giveWay(pool, isWritten(giver)) : undefined;
      if (way === undefined) return [];
      return [{ giver, rank: HARMS.indexOf(harmOf(giver, way, yielded.has(giver) || contested.has(giver))) }];
    });
    const amountOf = (giver: Transition): number => -(giver.growth.get(pool) ?? 0);
    const sorted = givers.toSorted((a, b) => a.rank - b.rank || amountOf(b.giver) - amountOf(a.giver));
    return sorted.map(({ giver }) => giver).toReversed();
  }

  function take(one: Transition, pool: Pool, amount: number): string {
    const account = accountOf(pool);
    while (account.free < amount) {
      // Nothing is removed before an import, which may fail.
      const giver = isImport(one) ? undefined : (account.givers ??= findGivers(pool)).pop();
      if (giver === undefined) throw pool.refuse(one, amount + Math.max(0, pool.free - account.free));
      const freed = -(giver.growth.get(pool) ?? 0);
      const wait = makeWay(giver, one, pool, `${titleOfObject(one)} needs ${pool.description}`);
      for (const each of [giver, ...among(giver.displaced)]) handovers.tie(one, each);
      account.free += freed;
      if (wait !== "") Object.assign(account, { late: account.late + freed, wait });
    }
    account.free -= amount;
    return account.free < account.late ? account.wait : "";
  }

  function order(one: Transition): string {
    const known = ordered.get(one);
    if (known !== undefined) return known;
    const uses = among(one.uses).filter(({ isDeleted }) => !isDeleted);
    const waitsOfUses = uses.map(order);
    for (const used of uses) if (!early.has(used)) handovers.tie(one, used);
    const wait = firstOf(
      attempt(one.index, () => [
        ...waitsOfUses,
        isDeferred(one) ? "" : makeWayFor(one),
        ...demandsOf(one).map(([pool, amount]) => take(one, pool, amount)),
      ]),
    );
    ordered.set(one, wait);
    append(isDeferred(one) ? one.untilPruning?.step : one.step, wait);
    return wait;
  }

  /** A volume must have left its VM, and a stopped VM must have left its old network and image. */
  function deleteLast(one: Transition, step: Step, handover: string): void {
    if (planning.header.deferPruning) return append(step, "");
    const detaches = conflictsOf(one).map(({ holder, need }) => holder.giveWay(need, true)?.wait ?? "");
    const need = { description: titleOfObject(one) };
    const stops = among(one.displaced)
      .filter(({ endsStopped }) => endsStopped)
      .map((vm) => {
        const way = vm.giveWay(need, true);
        // Its own step stops it, or else ends what is pending.
        if (way?.stopsGuest || vm.step !== undefined) return way?.wait ?? "";
        return firstOf(attempt(vm.index, () => [makeWay(vm, one, need, `${need.description} is deleted`)]));
      });
    append(step, firstOf([handover, ...detaches, ...stops]));
  }

  const isFree = (one: Transition): boolean =>
    conflictsOf(one).length + among(one.displaced).length === 0 &&
    among(one.uses).every((used) => ordered.has(used)) &&
    demandsOf(one).every(([pool, amount]) => accountOf(pool).free >= amount);

  const staying = transitions.filter(({ isDeleted }) => !isDeleted);
  const blocked = await flatMapInTurns(staying, turns, (one) => {
    if (!isFree(one) || handovers.hasPartner(one)) return [one];
    early.add(one);
    order(one);
    return [];
  });
  const freeCount = steps.size;
  // A holder that can give way by its own change needs no release.
  await flatMapInTurns(blocked, turns, (one) => (isFree(one) ? [order(one)] : []));
  await flatMapInTurns(blocked, turns, (one) => [order(one)]);
  const handover = firstOf([...waits]);
  const sorted = [...steps]
    .map((step, index) => ({
      ...step,
      isHandover: index >= freeCount,
      takers: takersOf.get(pathOf(step.change))?.values().toArray(),
      givers: giversOf.get(pathOf(step.change))?.values().toArray(),
    }))
    .toSorted((a, b) => Number(a.change.waitsFor !== "") - Number(b.change.waitsFor !== ""));
  for (const one of transitions)
    if (one.isDeleted && one.step !== undefined && !steps.has(one.step)) deleteLast(one, one.step, handover);
  const last = [...steps].slice(sorted.length).map((step) => ({ ...step, isDeferred: planning.header.deferPruning }));
  return { steps: [...handovers.join(sorted), ...last], waits: [...waits] };
}

interface Account {
  /** This much of the pool is free after the steps so far. */
  free: number;
  /** This part of all that was freed is only there after the wait. */
  late: number;
  wait: string;
  givers?: Transition[];
}

function isImport({ step }: Transition): boolean {
  return step !== undefined && step.write === undefined;
}

function firstOf(waits: readonly string[]): string {
  return waits.find((wait) => wait !== "") ?? "";
}
