/**
 * The phases of an apply, each beside its undo. `run-apply.ts` runs them from the top, and a rollback runs the undos from
 * the bottom.
 *
 * The stored state says which phases are still due, and each phase only compares the cluster with the record. So a new
 * leader can begin anywhere, and an undo may also run for a phase that has done nothing.
 */
import { type Apply, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { isRunning } from "#kinds/apply-state.ts";
import { deleteList } from "#store/repositories/apply-repository.ts";
import { PROBATION_MS } from "../../judge/read-verdict.ts";
import { servesClients } from "../handovers.ts";
import { authorshipOf } from "./authorship.ts";
import { checkPorts } from "./check-ports.ts";
import { type ApplyContext, type Goal, intervalMsOf, judgeNow, type PhaseResult } from "./context.ts";
import { converge } from "./converge.ts";
import { isEarlier } from "./earlier.ts";
import { endApply } from "./end-apply.ts";
import { failureOf } from "./plan-next.ts";
import { findLost } from "./plan-record.ts";
import { describeReleases, hasProbation, planRestores } from "./plan-report.ts";
import { prune } from "./prune.ts";

type PhaseAction = (context: ApplyContext, goal: Goal) => Promise<PhaseResult>;

interface Phase {
  readonly name: "converge" | "prune" | "check-ports" | "succeed" | "probation";
  readonly isDue: (apply: Apply) => boolean;
  readonly run: PhaseAction;
  /** It is undefined if the phase changes no object. */
  readonly undo: PhaseAction | undefined;
}

export const PHASES: readonly Phase[] = [
  { name: "converge", isDue: isConverging, run: convergeToFile, undo: returnToEarlierSettings },
  { name: "prune", isDue: isPruning, run: prune, undo: restoreFromTrash },
  { name: "check-ports", isDue: isPruning, run: checkHandedPorts, undo: undefined },
  { name: "succeed", isDue: isRunning, run: succeed, undo: undefined },
  { name: "probation", isDue: ({ isOnProbation }) => isOnProbation, run: watchProbation, undo: undefined },
];

/** A crash loop takes longer to show than a release takes to move on. */
const PROBATION_INTERVALS = 8;

function isConverging({ state }: Apply): boolean {
  return state === ApplyState.WRITING || state === ApplyState.RELEASING || state === ApplyState.COPYING;
}

function isPruning({ state }: Apply): boolean {
  return state === ApplyState.PRUNING;
}

async function convergeToFile(context: ApplyContext, goal: Goal): Promise<PhaseResult> {
  const result = await converge(context, goal);
  if (result.needsPruning) await context.journal.update({ state: ApplyState.PRUNING, progress: "" });
  return result;
}

/** This also creates again what was pruned without data. What the apply has created is deleted when the rest works. */
async function returnToEarlierSettings(context: ApplyContext, goal: Goal): Promise<PhaseResult> {
  const result = await converge(context, goal);
  return result.needsPruning ? prune(context, result.goal) : result;
}

/** The next plan names what the trash has refused to give back. */
async function restoreFromTrash({ journal, view, ports }: ApplyContext, goal: Goal): Promise<PhaseResult> {
  for (const step of planRestores(findLost(view(), goal.items.filter(isEarlier)), ports))
    await journal.write([step], new Set());
  return { goal };
}

/** `converge` has checked the other ports. A service or a route that succeeds a pruned one has only now got its own. */
function checkHandedPorts(context: ApplyContext, goal: Goal): Promise<PhaseResult> {
  const objects = context.journal.earlier().map(({ earlier }) => earlier.object);
  return checkPorts(context, goal, objects.filter(servesClients));
}

async function succeed(context: ApplyContext, goal: Goal): Promise<PhaseResult> {
  const { journal, view } = context;
  const { keepFailed, pruneAll } = goal.header;
  const isOnProbation = !keepFailed && !pruneAll && hasProbation(view(), journal.earlier());
  const releases = describeReleases(view(), journal.earlier(), authorshipOf(journal.record()));
  await endApply(context, { state: ApplyState.SUCCEEDED, isOnProbation }, [...goal.notes, ...releases]);
  return { goal };
}

/** A new leader watches for the whole time again. */
async function watchProbation(context: ApplyContext, goal: Goal): Promise<PhaseResult> {
  const { journal, clock, signal } = context;
  const objects = journal
    .earlier()
    .map(({ earlier }) => earlier.object)
    .filter(({ kind }) => kind === "vm" || kind === "group");
  for (const endMs = clock.monotonicMs() + PROBATION_MS; clock.monotonicMs() < endMs;) {
    await clock.delay(PROBATION_INTERVALS * intervalMsOf(objects.length), signal);
    const judge = judgeNow(context, undefined);
    const verdicts = objects.values().map((object) => ({ ...judge.verdictOf(object), object }));
    const bad = verdicts.find(({ kind, isOwn }) => kind === "bad" && isOwn);
    if (bad !== undefined) return { goal, failure: failureOf(bad), rollsBack: true };
  }
  // Release 0.2.0 has kept the declarations until now.
  await journal.update({ isOnProbation: false }, deleteList(journal.record().apply.id, "declared"));
  return { goal };
}
