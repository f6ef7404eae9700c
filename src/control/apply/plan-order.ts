/**
 * Finds an order of steps that leads to the declared state. Changes nothing in the cluster. The order has three stages:
 *
 *   independent   steps that need nothing from others
 *   handover      for each other step: its holders give way, and then the step follows
 *   prune         all other deletions
 *
 * A holder gives way by its deletion, by its own change, or by a release of what it does not keep. A release takes
 * nothing, so it never waits, and a swap needs no special case. If a node has to act first, the step is marked as
 * blocked, and a later plan finds it free.
 *
 * Deleting first would take a service down before its successor is known to work, and deleting last would refuse every
 * rename.
 */
import { flatMapInTurns, type Turns } from "#base/turns.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { createTransitionGraph, type TransitionGraph } from "./conflicts.ts";
import { type Handovers, planHandovers } from "./handovers.ts";
import { createPoolLedger, type PoolLedger } from "./pool-ledger.ts";
import type { Amounts, Pool } from "./pools.ts";
import { createStepList, firstWait, type StepList, type Wait } from "./step-list.ts";
import {
  type Attempt,
  isImport,
  type Need,
  type Planning,
  type Preemption,
  type Step,
  type Transition,
} from "./steps.ts";

export interface Order {
  readonly steps: readonly Step[];
  /** See `ApplyPlan.waits`. */
  readonly waits: readonly string[];
}

/** The functions of this file build one order with these. */
interface Ordering {
  readonly graph: TransitionGraph;
  readonly handovers: Handovers;
  readonly list: StepList;
  readonly ledger: PoolLedger;
  readonly attempt: Attempt;
  readonly defersPruning: boolean;
  /** These transitions have their place in the order. */
  readonly placed: Map<Transition, { readonly wait: Wait; readonly isIndependent: boolean }>;
  /** These holders have given way. */
  readonly preempted: Set<Transition>;
}

/** @param transitions each comes after what it uses, and each deletion before what it uses */
export async function planOrder(
  { view, header }: Planning,
  transitions: readonly Transition[],
  attempt: Attempt,
  turns: Turns,
): Promise<Order> {
  const graph = createTransitionGraph(view, transitions);
  const handovers = planHandovers(transitions, (one) => graph.conflictsOf(one).map(({ holder }) => holder));
  const list = createStepList();
  const ordering: Ordering = {
    graph,
    handovers,
    list,
    ledger: createPoolLedger(),
    attempt,
    defersPruning: header.deferPruning,
    placed: new Map(),
    preempted: new Set(),
  };
  const staying = transitions.filter(({ isDeleted }) => !isDeleted);
  const dependent = await flatMapInTurns(staying, turns, (one) => {
    if (!isFree(ordering, one) || handovers.hasPartner(one)) return [one];
    place(ordering, one, true);
    return [];
  });

  list.beginStage("handover");
  // A holder that can give way by its own change needs no release, so the free ones come first.
  await flatMapInTurns(dependent, turns, (one) => (isFree(ordering, one) ? [place(ordering, one)] : []));
  await flatMapInTurns(dependent, turns, (one) => [place(ordering, one)]);

  list.beginStage("prune");
  const handoverWait = firstWait(list.waits());
  for (const one of transitions) {
    if (!one.isDeleted || one.step === undefined || list.has(one.step)) continue;
    list.append(one.step, header.deferPruning ? undefined : firstWait([handoverWait, ...vacate(ordering, one)]));
  }
  return { steps: handovers.join(list.steps()), waits: list.waits() };
}

function demandsOf({ growth }: Transition): Amounts {
  return [...growth].filter(([, amount]) => amount > 0);
}

function freedBy({ growth }: Transition, pool: Pool): number {
  return -(growth.get(pool) ?? 0);
}

/** Returns whether the step can come next, although nobody gives way. */
function isFree({ graph, ledger, placed }: Ordering, one: Transition): boolean {
  return (
    graph.conflictsOf(one).length + graph.among(one.displaced).length === 0 &&
    graph.among(one.uses).every((used) => placed.has(used)) &&
    demandsOf(one).every(([pool, amount]) => ledger.freeOf(pool) >= amount)
  );
}

function awaitsPruning({ defersPruning, handovers }: Ordering, one: Transition): boolean {
  return defersPruning && handovers.awaitsPruning(one);
}

/** Returns whether the object's own step is written before the steps that are appended now. */
function isWritten(ordering: Ordering, one: Transition): boolean {
  const placement = ordering.placed.get(one);
  if (one.step === undefined || placement === undefined) return false;
  return placement.wait === undefined && !awaitsPruning(ordering, one);
}

/** Appends the step, after the steps of all that it uses, and of all that must give way to it. */
function place(ordering: Ordering, one: Transition, isIndependent = false): Wait {
  const { graph, handovers, list, placed, attempt } = ordering;
  const known = placed.get(one);
  if (known !== undefined) return known.wait;
  const uses = graph.among(one.uses).filter(({ isDeleted }) => !isDeleted);
  const waitsOfUses = uses.map((used) => place(ordering, used));
  for (const used of uses) if (placed.get(used)?.isIndependent !== true) handovers.tie(one, used);
  const isDeferred = awaitsPruning(ordering, one);
  const wait = firstWait(
    attempt(one.index, () => [
      ...waitsOfUses,
      isDeferred ? undefined : preemptHolders(ordering, one, one),
      ...demandsOf(one).map(([pool, amount]) => takeFromPool(ordering, one, pool, amount)),
    ]),
  );
  placed.set(one, { wait, isIndependent });
  list.append(isDeferred ? one.untilPruning?.step : one.step, wait);
  return wait;
}

interface Demand {
  readonly taker: Transition;
  readonly need: Need;
  /** For example "VM b needs volume data". */
  readonly reason: string;
}

/** Appends the steps by which the holder frees what the taker needs. Returns what the taker has to wait for. */
function preempt(ordering: Ordering, holder: Transition, { taker, need, reason }: Demand): Wait {
  const { list } = ordering;
  const isHolderWritten = isWritten(ordering, holder);
  if (holder.isDeleted) list.addTaker(holder, taker);
  else if (holder !== taker && isHolderWritten) list.addGiver(taker, holder);
  const preemption = holder.giveWay(need, isHolderWritten);
  preemption?.check?.(reason);
  const waitOfHolder = holder.isDeleted ? preemptHolders(ordering, holder, taker, reason) : undefined;
  list.append(preemption?.step, waitOfHolder, reason);
  const wait = preemption?.wait ?? waitOfHolder;
  list.addWait(wait);
  if (preemption?.stopsGuest && holder.step !== undefined && wait !== undefined) list.block(holder.step, wait);
  ordering.preempted.add(holder);
  return wait;
}

/** Clears the way for the step of `one`. That is the taker itself, or an object that is deleted early for the taker. */
function preemptHolders(ordering: Ordering, one: Transition, taker: Transition, reason?: string): Wait {
  const { graph } = ordering;
  const displaced = graph
    .among(one.displaced)
    .map((holder) => ({ holder, need: { description: "its place on a node" } }));
  return firstWait(
    [...graph.conflictsOf(one), ...displaced].map(({ holder, need }) =>
      preempt(ordering, holder, { taker, need, reason: reason ?? reasonOf(one, need) }),
    ),
  );
}

function reasonOf(taker: Transition, { description }: Need): string {
  return `${titleOfObject(taker)} needs ${description}`;
}

/** @throws BlixardError if the pool stays too small, although all givers have given way */
function takeFromPool(ordering: Ordering, taker: Transition, pool: Pool, amount: number): Wait {
  const { graph, handovers, ledger } = ordering;
  // Nothing is removed before an import, which may fail.
  const mayPreempt = taker.step === undefined || !isImport(taker.step);
  while (ledger.freeOf(pool) < amount) {
    const giver = mayPreempt ? ledger.nextGiver(pool, () => rankGivers(ordering, pool)) : undefined;
    if (giver === undefined) throw pool.refuse(taker, amount + Math.max(0, pool.free - ledger.freeOf(pool)));
    const wait = preempt(ordering, giver, { taker, need: pool, reason: reasonOf(taker, pool) });
    for (const each of [giver, ...graph.among(giver.displaced)]) handovers.tie(taker, each);
    ledger.deposit(pool, freedBy(giver, pool), wait);
  }
  return ledger.withdraw(pool, amount);
}

/**
 * What freeing a resource does to its holder. An apply chooses the earliest entry that it can. Disks come before a guest
 * because the file prunes them in any case, with the user's consent, while the guest is meant to go on serving.
 */
const HARMS = ["none", "loses_nothing", "deletes_early", "deletes_disks_early", "stops_guest"] as const;

function harmOf(holder: Transition, { step, stopsGuest }: Preemption, givesWayAnyway: boolean): (typeof HARMS)[number] {
  if (step === undefined) return "none";
  if (stopsGuest) return "stops_guest";
  if (!holder.isDeleted || givesWayAnyway) return "loses_nothing";
  return step.change.lostDisks.length > 0 ? "deletes_disks_early" : "deletes_early";
}

/** Returns the objects that can free some of the pool. The least harm comes first, and then the largest amount. */
function rankGivers(ordering: Ordering, pool: Pool): readonly Transition[] {
  const { graph, preempted } = ordering;
  const conflicts = graph.transitions.flatMap((each) => (each.isDeleted ? [] : graph.conflictsOf(each)));
  const givingWay = preempted.union(new Set(conflicts.map(({ holder }) => holder)));
  return graph.transitions
    .flatMap((giver) => {
      const preemption = freedBy(giver, pool) > 0 ? giver.giveWay(pool, isWritten(ordering, giver)) : undefined;
      return preemption ? { giver, rank: HARMS.indexOf(harmOf(giver, preemption, givingWay.has(giver))) } : [];
    })
    .toSorted((a, b) => a.rank - b.rank || freedBy(b.giver, pool) - freedBy(a.giver, pool))
    .map(({ giver }) => giver);
}

/** Before its deletion, a volume must have left its VM, and a stopped VM must have left its old network and image. */
function vacate(ordering: Ordering, deleted: Transition): readonly Wait[] {
  const { graph, attempt } = ordering;
  const detaches = graph.conflictsOf(deleted).map(({ holder, need }) => holder.giveWay(need, true)?.wait);
  const need = { description: titleOfObject(deleted) };
  const stops = graph
    .among(deleted.displaced)
    .filter(({ endsStopped }) => endsStopped)
    .flatMap((vm) => {
      const preemption = vm.giveWay(need, true);
      // The VM's own step stops it, or else ends what is pending.
      if (preemption?.stopsGuest || vm.step !== undefined) return [preemption?.wait];
      const demand = { taker: deleted, need, reason: `${need.description} is deleted` };
      return attempt(vm.index, () => [preempt(ordering, vm, demand)]);
    });
  return [...detaches, ...stops];
}
