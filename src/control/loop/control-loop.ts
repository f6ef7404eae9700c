/**
 * The leader's control loops. The composition root passes `act` to the leader election, which runs it once per term.
 *
 *   watch cache ──changes──► pending scope of each reconciler ──► pass ──► writes under the term
 *   period ─────a portion───►        (merged while a pass runs)    │
 *                                     pause ◄── store in trouble ──┘
 *
 * Reconcilers run concurrently, each one pass at a time. Changes wake them, and also a timer, in case a change was
 * missed. In a large cluster, the timer goes through the VMs that do not wait in portions. A failed pass is
 * followed by a delay and a full scan. If this node is no longer the leader, the term ends.
 */
import { schedulerReconcileDuration } from "#gen/telemetry/metrics.ts";
import { type Clock, type Moment, momentOf } from "#base/clock.ts";
import { type BlixardError, causeChain, toBlixardError } from "#base/errors.ts";
import type { LoopChanges, LoopPass } from "#model/cluster/loop-pass.ts";
import { createTurns, type Turns } from "#base/turns.ts";
import { pause } from "#base/waiting.ts";
import { createWakeSignal, type WakeSignal } from "#base/wake-signal.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import type { StoreChange, StoreView } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { HistogramCell, Telemetry } from "#telemetry/port.ts";
import { nothingDone, type PassOutcome, type ReconcilePass, type Reconciler } from "./reconciler.ts";

export interface ControlLoopOptions {
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe" | "waitForRevision">;
  readonly reconcilers: readonly Reconciler[];
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  /** Interval of the timer. Default 15 s. */
  readonly periodMs?: number;
}

export interface ControlLoop {
  /**
   * Pass this to `Leadership.start`. Resolves soon after `term.signal` is aborted, or when a write shows that the term
   * has ended.
   */
  act(term: LeaderTerm): Promise<void>;
  /** The last pass of each loop; none while this node does not lead. */
  passes(): readonly LoopPass[];
}

const DEFAULT_PERIOD_MS = 15_000;
const VMS_PER_PERIOD = 2000;
/**
 * After a pass that wrote something, the loop rests for this many times the duration of the pass, within limits. When
 * many VMs are created at once, the next pass handles the following ones together, in few transactions, and the users'
 * requests come first.
 */
const REST = { factor: 4, minimumMs: 20, maximumMs: 100 };
const RETRY = { initialMs: 100, maximumMs: 5000 };

export function createControlLoop(options: ControlLoopOptions): ControlLoop {
  const { cache, clock, telemetry } = options;
  const periodMs = options.periodMs ?? DEFAULT_PERIOD_MS;
  const passes = new Map<string, LoopPass>();
  const bindDuration = (name: string, error?: BlixardError): HistogramCell =>
    telemetry.metrics.bind(schedulerReconcileDuration, {
      "blixard.scheduler.reconciler": name,
      "error.type": error?.code,
    });
  /** Every change of a VM causes a pass of each loop, so their cells are bound only once. */
  const goodPasses = new Map<string, HistogramCell>();

  /** Passes changes to all reconcilers until the term ends. */
  async function listen(runs: readonly Run[], signal: AbortSignal): Promise<void> {
    for await (const change of cache.subscribe(signal)) for (const run of runs) run.note(change);
  }

  async function act(term: LeaderTerm): Promise<void> {
    const over = new AbortController();
    const signal = AbortSignal.any([term.signal, over.signal]);
    const turns = createTurns(clock, signal);
    const runs = options.reconcilers.map((reconciler) => createRun(reconciler, createWakeSignal(clock), turns));
    const work = [listen(runs, signal), ...runs.map((run) => runUntil(run, { ...term, signal }))];
    try {
      // The first one that ends, because of the end of the term or an error, ends the others.
      await Promise.race(work);
    } finally {
      over.abort();
      await Promise.allSettled(work);
      for (const { reconciler } of runs) reconciler.termEnded?.();
      passes.clear();
    }
  }

  async function runUntil(run: Run, term: LeaderTerm): Promise<void> {
    /** The timer also fires in a cluster that changes all the time. */
    let timerMs = clock.monotonicMs();
    const { name } = run.reconciler;
    const warning = `the ${name} loop failed; retrying`;
    const task = { name: "control_loop", subject: name, warning, clock, backoff: RETRY, signal: term.signal } as const;
    /** Resolves with the error that has ended the term. */
    async function passUntilDeposed(signal: AbortSignal, onProgress: () => void): Promise<unknown> {
      try {
        for (;;) {
          signal.throwIfAborted();
          const isDue = clock.monotonicMs() >= timerMs;
          if (isDue) run.noteTimer(cache.snapshot());
          if (isDue || run.isFull()) timerMs = Number.POSITIVE_INFINITY;
          const startMs = clock.monotonicMs();
          const { revision } = await pass(run, term);
          const restMs = REST.factor * (clock.monotonicMs() - startMs);
          const lookAgainMs = clock.monotonicMs() + (run.reconciler.lookAgainAfterMs?.() ?? periodMs);
          timerMs = Math.min(timerMs, lookAgainMs);
          onProgress();
          if (revision !== undefined) {
            await cache.waitForRevision(revision, signal);
            await pause(clock, Math.min(Math.max(restMs, REST.minimumMs), REST.maximumMs), signal);
          }
          await run.wake.wait(signal, timerMs);
        }
      } catch (error) {
        if (toBlixardError(error).code === "NOT_LEADER") return error;
        run.noteEverything();
        throw error;
      }
    }
    const deposed = await telemetry.tasks.retry(task, passUntilDeposed).catch(() => undefined);
    if (!term.signal.aborted) throw deposed;
  }

  async function pass(run: Run, term: LeaderTerm): Promise<PassOutcome> {
    const { reconciler, turns } = run;
    const scope = run.takeScope(cache.snapshot());
    if (scope.vmIds?.size === 0 && scope.objectIds?.size === 0 && !scope.nodesChanged) return nothingDone;
    const start = momentOf(clock);
    const deferred: unknown[] = [];
    const deferError = (error: unknown): void => void (deferred[0] ??= error);
    try {
      const outcome = await reconciler.reconcile({ term, view: () => cache.snapshot(), turns, deferError, ...scope });
      if (deferred.length > 0) throw deferred[0];
      report(reconciler.name, start, outcome.changes, undefined);
      return outcome;
    } catch (error) {
      // The end of a term is no failure of the loop.
      if (!term.signal.aborted) report(reconciler.name, start, {}, toBlixardError(error));
      throw error;
    }
  }

  function report(name: string, start: Moment, changes: LoopChanges, error: BlixardError | undefined): void {
    const durationMs = clock.monotonicMs() - start.monotonicMs;
    const cell = error === undefined ? goodPasses.getOrInsertComputed(name, bindDuration) : bindDuration(name, error);
    cell.record(durationMs / 1000);
    const lastError =
      error === undefined
        ? passes.get(name)?.lastError
        : { timeMs: clock.now(), code: error.code, message: causeChain(error).join(": ") };
    passes.set(name, { name, startTimeMs: start.timeMs, durationMs, changes, lastError });
  }

  return { act, passes: () => [...passes.values()] };
}

type Run = ReturnType<typeof createRun>;

/** Collects the objects for the next pass of one reconciler, during one term. */
function createRun(reconciler: Reconciler, wake: WakeSignal, turns: Turns) {
  let everything = true;
  let vmIds = new Set<string>();
  let nodeIds = new Set<string>();
  let objectIds = new Set<string>();
  /** The VMs that the timer has not reached in this round. An iterator of a map follows its changes. */
  let rest: Iterator<string> | undefined;
  return {
    reconciler,
    wake,
    turns,
    note(change: StoreChange): void {
      if (change.everything || (change.access && reconciler.followsAccess === true)) everything = true;
      for (const vmId of change.vmIds) vmIds.add(vmId);
      for (const nodeId of change.nodeIds) nodeIds.add(nodeId);
      for (const [kind, ids] of change.objectIds)
        if (reconciler.kinds?.includes(kind) === true) for (const id of ids) objectIds.add(id);
      if (everything || vmIds.size + nodeIds.size + objectIds.size > 0) wake.wake();
    },
    noteEverything() {
      everything = true;
    },
    noteTimer(view: StoreView): void {
      everything ||= reconciler.waitingVmIds === undefined || view.intents.size <= VMS_PER_PERIOD;
      if (everything) return;
      rest ??= view.intents.keys();
      const portion = Iterator.from(rest).take(VMS_PER_PERIOD).toArray();
      if (portion.length < VMS_PER_PERIOD) rest = undefined;
      for (const vmId of [...portion, ...(reconciler.waitingVmIds?.(view) ?? [])]) vmIds.add(vmId);
    },
    /** The next pass looks at everything. */
    isFull: () => everything,
    takeScope(view: StoreView): Pick<ReconcilePass, "vmIds" | "objectIds" | "nodesChanged"> {
      if (!everything) for (const nodeId of nodeIds) for (const vmId of vmIdsOf(view, nodeId)) vmIds.add(vmId);
      const scope = {
        vmIds: everything ? undefined : vmIds,
        objectIds: everything ? undefined : objectIds,
        nodesChanged: everything || nodeIds.size > 0,
      };
      // The view may have other tables now, and the iterator would keep the earlier ones.
      if (everything) rest = undefined;
      everything = false;
      vmIds = new Set();
      nodeIds = new Set();
      objectIds = new Set();
      return scope;
    },
  };
}

/** VMs that a change of the node can affect, also those that should leave it. */
function vmIdsOf(view: StoreView, nodeId: string): readonly string[] {
  return [...view.vmIdsOnNode(nodeId), ...view.assignmentsOf(nodeId).keys()];
}
