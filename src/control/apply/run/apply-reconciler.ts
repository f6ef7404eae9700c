/** Begins the applies that need the leader, and forgets old ones. An apply takes minutes, so it runs beside the passes. */
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { needsLeader } from "#kinds/apply-state.ts";
import { APPLIES, type StoredApply } from "#store/records/apply-record.ts";
import { type LeaderTerm, transactInTerm } from "#store/kv/leader-term.ts";
import { applyKey } from "#store/kv/keys.ts";
import { abandonApply } from "#store/repositories/apply-repository.ts";
import { unchanged } from "#store/writes/transaction-parts.ts";
import { outdated } from "#store/writes/with-conditions.ts";
import { applySubject } from "#view/apply-texts.ts";
import { traceContextFromMessage } from "#wire/common-codec.ts";
import type { Expiry } from "../../loop/expiry.ts";
import { joinOutcomes, nothingDone, outcomeOf, type PassOutcome, type Reconciler } from "../../loop/reconciler.ts";
import { createEraser, kindsWithSecrets } from "./erase-deleted.ts";
import { type ApplyPorts, type JournalOptions, openJournal } from "./journal.ts";
import type { Judge } from "./judge-objects.ts";
import { findDueApplies, planForgetting, planForgettingStacks } from "./plan-history.ts";
import { runApply } from "./run-apply.ts";
import { isDefect, mayPass } from "./write-steps.ts";

export interface ApplyReconcilerOptions extends JournalOptions {
  readonly expiry: Expiry;
  readonly judge: Judge;
}

const RETRY = { initialMs: 200, maximumMs: 5000 };
const START_MS = 200;
/** An error that no outage explains ends the apply when it has come this often. */
const MAXIMUM_DEFECTS = 10;

export function createApplyReconciler(options: ApplyReconcilerOptions) {
  const { store, cache, clock, telemetry, expiry, judge } = options;
  const view = () => cache.snapshot();
  const eraser = createEraser(store, view);
  /** It is undefined until the node's API has started. */
  let connected: ApplyPorts | undefined;
  const running = new Map<string, LeaderTerm>();
  /** `isCurrent` says whether the attempt knows the stored state. A user's request may have changed it. */
  const attempts = new Map<string, { readonly stop: AbortController; isCurrent(record: StoredApply): boolean }>();

  async function attempt(ports: ApplyPorts, term: LeaderTerm, id: string): Promise<void> {
    const stored = view().applies.get(id);
    if (stored === undefined || !needsLeader(stored.value.apply)) return;
    const stop = new AbortController();
    const signal = AbortSignal.any([term.signal, stop.signal]);
    const isCurrent = ({ apply, interventions }: StoredApply) =>
      needsLeader(apply) && interventions === stored.value.interventions;
    attempts.set(id, { stop, isCurrent });
    try {
      await telemetry.tracing.run(traceContextFromMessage(stored.value.apply.created?.trace), async () => {
        const journal = await openJournal(options, ports, { ...term, signal }, stored);
        await runApply({ journal, ports, judge, view, clock, logger: telemetry.logger, signal });
      });
    } catch (error) {
      const isOutdated = error instanceof BlixardError && error.code === "STORE_CONFLICT";
      if (term.signal.aborted || !(isOutdated || stop.signal.aborted)) throw error;
      if (isOutdated) await clock.delay(RETRY.initialMs, term.signal);
      return attempt(ports, term, id);
    }
  }

  /** Later applies of its projects may be waiting for it. */
  async function giveUp(term: LeaderTerm, id: string, { message }: BlixardError): Promise<void> {
    const stored = view().applies.get(id);
    if (stored === undefined || !needsLeader(stored.value.apply)) return;
    const reason = `the leader cannot carry it out: ${message}`;
    const success = abandonApply(stored.value, reason, clock.now());
    if ((await transactInTerm(store, term, success, [unchanged(applyKey(id), stored)])) === undefined) throw outdated();
    telemetry.logger.warn(`apply ${id} of ${applySubject(stored.value.apply)} has failed: ${reason}`, {});
  }

  function keepRunning(ports: ApplyPorts, term: LeaderTerm, id: string): void {
    running.set(id, term);
    let defects = 0;
    async function retryOrGiveUp(cause: unknown): Promise<void> {
      const error = toBlixardError(cause);
      const isLasting = !term.signal.aborted && (isDefect(error) || !mayPass(error));
      if (!isLasting || ++defects < MAXIMUM_DEFECTS) throw cause;
      await giveUp(term, id, error);
    }
    const warning = "an apply was interrupted; retrying";
    const task = {
      name: "apply",
      subject: `apply ${id}`,
      warning,
      clock,
      backoff: RETRY,
      signal: term.signal,
    } as const;
    telemetry.tasks.run(task, () =>
      telemetry.tasks
        .retry(task, () => attempt(ports, term, id).catch(retryOrGiveUp))
        .finally(() => {
          if (running.get(id) !== term) return;
          running.delete(id);
          attempts.delete(id);
        }),
    );
  }

  const reconciler: Reconciler = {
    name: "apply",
    kinds: [APPLIES, "project", ...kindsWithSecrets],
    async reconcile({ term, objectIds }) {
      const ports = connected;
      if (ports === undefined || objectIds?.size === 0) return nothingDone;
      for (const [id, { stop, isCurrent }] of attempts) {
        const record = view().applies.get(id)?.value;
        if (record === undefined || !isCurrent(record)) stop.abort();
      }
      for (const id of findDueApplies(view())) if (!running.has(id)) keepRunning(ports, term, id);
      // The progress of applies changes all the time, and the rest looks at all of them.
      const isProgress = (id: string): boolean =>
        running.has(id) && view().applies.get(id)?.value.apply.endTime === undefined;
      if (objectIds?.values().every(isProgress) === true) return nothingDone;
      const outcomes: PassOutcome[] = [];
      for (const { compare, success } of [...planForgetting(view(), expiry), ...planForgettingStacks(view(), expiry)])
        outcomes.push(outcomeOf(await transactInTerm(store, term, success, compare), { forgotten: 1 }));
      for (const { compare, success } of await eraser.plan(objectIds, term.signal))
        outcomes.push(outcomeOf(await transactInTerm(store, term, success, compare), { forgotten: 1 }));
      return joinOutcomes(outcomes);
    },
    lookAgainAfterMs: () => (connected === undefined ? START_MS : undefined),
    termEnded() {
      running.clear();
      attempts.clear();
    },
  };
  return { reconciler, connect: (ports: ApplyPorts): void => void (connected = ports) };
}
