/** A reconciler makes one aspect of the actual state match the desired one. It is idempotent and only uses the view. */
import type { Clock } from "#base/clock.ts";
import type { LoopChanges } from "#model/cluster/loop-pass.ts";
import { flatMapInTurns, type Turns } from "#base/turns.ts";
import type { PlacementRepository } from "#store/repositories/placement-repository.ts";
import type { BatchOutcome } from "#store/writes/control-batch.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Telemetry } from "#telemetry/port.ts";

export interface Reconciler {
  /** The name is in lower case, for metrics and logs. */
  readonly name: string;
  /** Names of the kinds whose objects wake it. Changes of VMs and nodes always do. */
  readonly kinds?: readonly string[];
  /** If true, changes of users, keys and certificate authorities wake it too. Default false. */
  readonly followsAccess?: boolean;
  /**
   * One pass: reads, decides, and writes within the term. Never retries by itself.
   * @throws BlixardError NOT_LEADER if the term has ended; STORE_*, then the loop retries
   */
  reconcile(pass: ReconcilePass): Promise<PassOutcome>;
  /** Time until the next pass if the store does not change. Default: the loop's interval. */
  lookAgainAfterMs?(): number | undefined;
  /**
   * The VMs that wait for a time or for room, so that no change of their own wakes it. With this, a pass of the timer
   * gets these and a portion of the others. Without it, such a pass looks at everything, which needs an index.
   */
  waitingVmIds?(view: StoreView): Iterable<string>;
  /** Withdraw metrics that only the leader reports, and forget what belongs to the term. */
  termEnded?(): void;
}

/** The reconcilers of VMs and their disks share these. */
export interface ReconcilerOptions {
  readonly placements: Pick<PlacementRepository, "apply">;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly maximumVmsPerNode: number;
}

export interface PassOutcome {
  /** The next pass waits for this revision of the last write. Undefined: nothing was written. */
  readonly revision: bigint | undefined;
  readonly changes: LoopChanges;
}

export const nothingDone: PassOutcome = { revision: undefined, changes: {} };

/** `changes` without those that did not happen. */
export function outcomeOf(revision: bigint | undefined, changes: LoopChanges): PassOutcome {
  return { revision, changes: Object.fromEntries(Object.entries(changes).filter(([, count]) => count > 0)) };
}

export function outcomeOfBatch(what: string, { revision, applied }: BatchOutcome): PassOutcome {
  return outcomeOf(revision, { [what]: applied.length });
}

/** Steps of one pass, in their order. */
export function joinOutcomes(steps: readonly PassOutcome[]): PassOutcome {
  const changes: Record<string, number> = {};
  for (const step of steps)
    for (const [what, count] of Object.entries(step.changes)) changes[what] = (changes[what] ?? 0) + count;
  return { revision: steps.findLast(({ revision }) => revision !== undefined)?.revision, changes };
}

export interface ReconcilePass {
  readonly term: LeaderTerm;
  /** Current view. Get a new one after every `await`. */
  readonly view: () => StoreView;
  /** VMs to check: those that changed, and those of nodes that changed. Undefined: all. */
  readonly vmIds: ReadonlySet<string> | undefined;
  /** IDs of changed and deleted objects of its `kinds`. Undefined: check all. */
  readonly objectIds?: ReadonlySet<string> | undefined;
  /** True if nodes may have changed. */
  readonly nodesChanged: boolean;
  /** All reconcilers share one turn. End it between two of many objects, as `planEach` does. */
  readonly turns: Turns;
  /** Lets the pass fail with this error after its other work. Default: it fails at once. */
  readonly deferError?: (error: unknown) => void;
}

/** Plans many objects, in turns. An error about one of them does not keep the others from being planned and written. */
export function planEach<T, R>(
  pass: ReconcilePass,
  items: Iterable<T>,
  plan: (item: T) => R | readonly R[],
): Promise<R[]> {
  return flatMapInTurns<T, R>(items, pass.turns, (item) => planOne(pass, () => plan(item)) ?? []);
}

/** Like `planEach`, for a caller that must not pause. Returns undefined if the plan has failed. */
export function planOne<R>({ deferError }: ReconcilePass, plan: () => R): R | undefined {
  try {
    return plan();
  } catch (error) {
    if (deferError === undefined) throw error;
    deferError(error);
    return undefined;
  }
}
