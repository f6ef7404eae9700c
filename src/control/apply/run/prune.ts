/**
 * Writes the last deletions of an apply, or of its rollback. What a VM uses can only be deleted when that VM is gone, so
 * this takes several plans.
 */
import { ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Plan } from "../plan-apply.ts";
import {
  type ApplyContext,
  type Goal,
  intervalMsOf,
  judgeRefusal,
  pause,
  type PhaseResult,
  planNow,
  withGaps,
} from "./context.ts";
import { STALL_LIMIT_MS } from "./plan-next.ts";
import type { Refusal } from "./write-steps.ts";

export async function prune(context: ApplyContext, given: Goal): Promise<PhaseResult> {
  const { journal, view } = context;
  const refusals: Refusal[] = [];
  let goal = given;
  for (let patienceMs = STALL_LIMIT_MS; ;) {
    const planned = await planNow(context, goal, "prune");
    const { plan } = planned;
    if (plan === undefined) return planned;
    goal = planned.goal;
    const due = plan.steps.filter(({ isBlocked }) => !isBlocked);
    const { written, refusal } = await journal.write(due, plan.reservedAddresses);
    if (refusal !== undefined) {
      const judged = judgeRefusal(goal, refusal, refusals);
      if (judged.failure !== undefined) return judged;
      goal = judged.goal;
      refusals.push(refusal);
      continue;
    }
    const left = plan.steps.filter((step) => !written.has(step));
    const leavingIds = findLeavingVmIds(view(), plan);
    patienceMs -= await awaitNodes(context, plan, { leavingIds, remainingCount: left.length, patienceMs });
    const mayHaveFreedMore = leavingIds.length + plan.waits.length + written.size > 0;
    if (left.length > 0 && mayHaveFreedMore && patienceMs > 0) continue;
    const slow = describeDeletion(view(), leavingIds);
    const notes = [
      ...left.map(({ change }) => `${titleOfObject(change)} is still in use. The next apply with --prune deletes it.`),
      ...(slow === undefined ? [] : [`The cluster still waits for ${slow}.`]),
    ];
    return { goal: withGaps(goal, notes) };
  }
}

/** The deletion of a VM may wait for another one. Only the next plan can then request it, so it does not count here. */
function findLeavingVmIds(view: StoreView, { prunedVmIds, leavingMembers }: Plan): readonly string[] {
  const deleted = prunedVmIds.filter((id) => {
    const intent = view.intents.get(id)?.value;
    return intent === undefined || isBeingDeleted(intent);
  });
  return [...deleted, ...leavingMembers.map(({ intent }) => intent.id)];
}

/** Returns undefined when all these VMs are gone. */
function describeDeletion({ intents }: StoreView, vmIds: readonly string[]): string | undefined {
  const name = intents.get(vmIds.find((id) => intents.has(id)) ?? "")?.value.name;
  return name && `the deletion of VM ${name}`;
}

interface Awaited {
  readonly leavingIds: readonly string[];
  readonly remainingCount: number;
  readonly patienceMs: number;
}

/** Resolves with the time for which it has waited. Only a new plan can tell whether the waits of a plan are over. */
async function awaitNodes(context: ApplyContext, plan: Plan, awaited: Awaited): Promise<number> {
  const { leavingIds, remainingCount, patienceMs } = awaited;
  const durationMs = intervalMsOf(plan.targets.length + leavingIds.length);
  let waitedMs = 0;
  let reason = plan.waits[0] ?? describeDeletion(context.view(), leavingIds);
  for (; reason !== undefined && waitedMs < patienceMs; waitedMs += durationMs) {
    await pause(context, { state: ApplyState.PRUNING, progress: `it waits for ${reason}`, remainingCount, durationMs });
    reason = describeDeletion(context.view(), leavingIds);
  }
  return waitedMs;
}
