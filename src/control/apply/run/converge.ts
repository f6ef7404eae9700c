/**
 * Writes all steps but the last deletions, and waits until every object works and its ports are open. An apply and its rollback both do that.
 * `plan-next.ts` decides each turn of the loop.
 *
 * A plan reads every object, so it is made again only while a node has to free something, and after a refusal. Steps that
 * wait for their turn stay in memory.
 */
import { ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Plan } from "../plan-apply.ts";
import { authorshipOf } from "./authorship.ts";
import { checkPorts } from "./check-ports.ts";
import {
  type ApplyContext,
  type Goal,
  intervalMsOf,
  judgeNow,
  judgeRefusal,
  pause,
  type PhaseResult,
  planNow,
  withGaps,
} from "./context.ts";
import { failureOf, planNext } from "./plan-next.ts";
import { findReplacedImage, hasGuests, type RecordPlan } from "./plan-record.ts";
import type { Refusal } from "./write-steps.ts";

export interface Convergence extends PhaseResult {
  /** Something is left for `prune`. */
  readonly needsPruning?: boolean;
}

/** Says why the loop cannot go on with its plan. */
type PlanEnd =
  | { readonly kind: "ended"; readonly result: Convergence }
  | { readonly kind: "refused"; readonly refusal: Refusal }
  | { readonly kind: "outdated"; readonly stalledMs: number };

const INTERVALS_FOR_PLAN = 2;

export async function converge(context: ApplyContext, given: Goal): Promise<Convergence> {
  const refusals: Refusal[] = [];
  let goal = given;
  for (let stalledMs = 0; ;) {
    const planned = await planNow(context, goal, "converge");
    goal = planned.goal;
    if (planned.plan === undefined) return { ...planned, rollsBack: true };
    const end = await followPlan(context, goal, planned.plan, stalledMs);
    if (end.kind === "ended") return end.result;
    stalledMs = end.kind === "outdated" ? end.stalledMs : 0;
    if (end.kind === "outdated") continue;
    const judged = judgeRefusal(goal, end.refusal, refusals);
    if (judged.failure !== undefined) return { ...judged, rollsBack: true };
    goal = judged.goal;
    refusals.push(end.refusal);
    await context.clock.delay(intervalMsOf(planned.plan.targets.length), context.signal);
  }
}

/** @param stalledBeforeMs see `Facts.stalledMs` */
async function followPlan(
  context: ApplyContext,
  given: Goal,
  plan: RecordPlan,
  stalledBeforeMs: number,
): Promise<PlanEnd> {
  const { journal, view } = context;
  const { isRollback, header, items } = given;
  let goal = given;
  let hasOpenPorts = false;
  const intervalMs = intervalMsOf(plan.targets.length);
  const ended = (result: Partial<Convergence>): PlanEnd => ({ kind: "ended", result: { goal, ...result } });
  let { steps } = plan;
  for (let stalledMs = stalledBeforeMs; ;) {
    const record = journal.record();
    const facts = { view: view(), judge: judgeNow(context, plan), authorship: authorshipOf(record), plan, steps };
    const next = planNext({ ...facts, isRollback, restartsVms: header.restart, stalledMs });
    // A second copy can take hours, and a rollback for a closed port must not wait for it.
    if (!hasOpenPorts && (next.kind === "converged" || (next.kind === "wait" && next.state === ApplyState.COPYING))) {
      const checked = await checkPorts(context, goal, plan.targets);
      if (checked.failure !== undefined) return ended(checked);
      [goal, hasOpenPorts] = [checked.goal, true];
    }
    switch (next.kind) {
      case "fail":
        return ended({ failure: next.failure, rollsBack: next.rollsBack });
      case "converged": {
        const notes = next.problems.map(
          (problem) => `This does not work with its earlier settings either: ${failureOf(problem).message}.`,
        );
        // An object whose rollback has failed runs the new settings again.
        const isPartial = next.problems.some(({ isOwn }) => isOwn);
        return ended({ goal: withGaps(goal, notes, isPartial), needsPruning: steps.length > 0 || deletesSome(plan) });
      }
      case "wait": {
        const needsPlan = plan.waits.length > 0 || (plan.mayDisplaceVms && lacksNode(view(), plan));
        const durationMs = needsPlan ? INTERVALS_FOR_PLAN * intervalMs : intervalMs;
        await pause(context, { state: next.state, progress: next.progress, remainingCount: steps.length, durationMs });
        // Only the pauses count, so an outage of the store cannot fail the apply.
        stalledMs = next.isTimed ? 0 : stalledMs + durationMs;
        if (needsPlan) return { kind: "outdated", stalledMs };
        break;
      }
      case "write": {
        const usesImages = next.steps.some(({ change }) => hasGuests(change));
        const failure = usesImages ? findReplacedImage(view(), items, record.project) : undefined;
        if (failure !== undefined) return ended({ failure, rollsBack: true });
        const { written, refusal } = await journal.write(next.steps, plan.reservedAddresses);
        if (refusal !== undefined) return { kind: "refused", refusal };
        steps = steps.filter((step) => !written.has(step));
        stalledMs = 0;
      }
    }
  }
}

/** Also after an early deletion, a successor may have waited for the pruning. */
function deletesSome({ steps, prunedVmIds, leavingMembers }: Plan): boolean {
  return steps.some(({ change }) => change.action === "delete") || prunedVmIds.length + leavingMembers.length > 0;
}

function lacksNode(view: StoreView, { targets }: Plan): boolean {
  const vms = targets.flatMap(({ kind, name, project }) => (kind === "vm" ? (view.findVm(name, project) ?? []) : []));
  return vms.some(({ placement }) => placement?.nodeId === undefined);
}
