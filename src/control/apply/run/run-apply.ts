/**
 * Carries out one stored apply. It can begin in any state, because it only compares the cluster with the record.
 *
 *   converge ─► prune ─► SUCCEEDED ─► probation
 *      └─ a part fails ─► GOING_BACK ◄────┘ a crash loop
 *                             └─► converge to the earlier settings ─► delete what is new ─► WENT_BACK
 */
import { create } from "@bufbuild/protobuf";
import { type Apply, ApplyFailureSchema, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { formatDuration } from "#base/quantity.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import { deleteList } from "#store/repositories/apply-repository.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { PROBATION_MS } from "../../judge/read-verdict.ts";
import { ownerOf } from "../plan-owners.ts";
import type { Step } from "../steps.ts";
import { type Course, converge, intervalMsOf, judgeNow, planNow, prune, type Run } from "./converge.ts";
import { chooseWayBack, headerOfReturn } from "./earlier.ts";
import { readFailureEvidence } from "./failure-evidence.ts";
import { firstIdOf, lineageOf } from "./lineage.ts";
import { type Failure, failureOf, STALL_LIMIT_MS } from "./plan-next.ts";
import { findLost, isImage, planImportedVersions } from "./plan-record.ts";
import { describeReleases, describeRuns, hasProbation, stepsBeforeReturn, withNotes } from "./plan-report.ts";

/** Going back would need the image. */
const LATE = `is deleted in ${formatDuration(PROBATION_MS)}, when the apply can no longer go back.`;
/** A crash loop takes longer to show than a release takes to move on. */
const PROBATION_INTERVALS = 8;

/** @throws BlixardError NOT_LEADER, STORE_* */
export async function runApply(run: Run): Promise<void> {
  const applyNow = (): Apply => run.journal.record().apply;
  // An undo may have turned it back before it has begun.
  if (applyNow().changeCount === 0 && !applyNow().isOnProbation)
    await run.journal.takeOver(planImportedVersions(run.view(), run.journal.declared, run.journal.record().project));
  if (applyNow().state !== ApplyState.GOING_BACK && !applyNow().isOnProbation) await goForward(run);
  if (applyNow().isOnProbation) await watchProbation(run);
  if (applyNow().state === ApplyState.GOING_BACK) await goBack(run);
}

function forwardCourse({ journal }: Run): Course {
  return { header: journal.record().header, items: journal.declared, isGoingBack: false, notes: new Set() };
}

async function goForward(run: Run): Promise<void> {
  const { journal, view } = run;
  const course = forwardCourse(run);
  const outcome = journal.record().apply.state === ApplyState.PRUNING ? undefined : await converge(run, course);
  if (outcome?.kind === "fail") return fail(run, outcome.failure, outcome.goesBack, course.notes);
  const { keepFailed, pruneAll } = course.header;
  const isOnProbation = !keepFailed && !pruneAll && hasProbation(view(), journal.earlier(), outcome?.deletions ?? []);
  function isLate({ change }: Step): boolean {
    if (!isOnProbation || !isImage(change)) return false;
    course.notes.add(`${titleOfObject(change)} ${LATE}`);
    return true;
  }
  const failure = outcome?.prunes === false ? undefined : await prune(run, course, (step) => !isLate(step));
  if (failure !== undefined) return fail(run, failure, false, course.notes);
  const notes = [...course.notes, ...describeReleases(view(), journal.earlier(), lineageOf(journal.record()))];
  await end(run, { state: ApplyState.SUCCEEDED, isOnProbation }, notes);
}

/** A new leader watches for the whole time again. */
async function watchProbation(run: Run): Promise<void> {
  const { journal, clock, signal } = run;
  const parts = journal
    .earlier()
    .map(({ earlier }) => earlier.object)
    .filter(({ kind }) => kind === "vm" || kind === "group");
  for (const endMs = clock.monotonicMs() + PROBATION_MS; clock.monotonicMs() < endMs;) {
    await clock.delay(PROBATION_INTERVALS * intervalMsOf(parts.length), signal);
    const judge = judgeNow(run, undefined);
    const verdicts = parts.values().map((part) => ({ ...judge.verdictOf(part), part }));
    const bad = verdicts.find(({ kind, isOwn }) => kind === "bad" && isOwn);
    if (bad !== undefined) return fail(run, failureOf(bad), true, []);
  }
  const { header, apply } = journal.record();
  if (header.prune) {
    const plan = await planNow(run, forwardCourse(run), true);
    const steps =
      "message" in plan ? [] : plan.steps.filter(({ change }) => isImage(change) && change.action === "delete");
    await journal.write(steps, new Set());
  }
  const notes = apply.notes.filter((note) => !note.endsWith(LATE));
  await journal.update({ isOnProbation: false, notes }, deleteList(apply.id, "declared"));
}

async function fail(run: Run, failure: Failure, goesBack: boolean, notes: Iterable<string>): Promise<void> {
  const { journal, clock, logger } = run;
  const { apply, header, earlierCount } = journal.record();
  const { message, code = "APPLY_FAILED", hint = "", log, project = "" } = failure;
  const details = { logSource: log?.source ?? "", logVersion: log?.version ?? 0, time: timeToMessage(clock.now()) };
  const stored = create(ApplyFailureSchema, { message, code, hint, project, ...details });
  logger.warn(`apply ${apply.id} of ${apply.file} has failed: ${message}`, {});
  const evidence = await readFailureEvidence(run, stored);
  if (evidence !== undefined) await journal.save({ ...journal.record(), evidence });
  if (goesBack && !header.keepFailed && earlierCount > 0) await journal.turnBack({ failure: stored, notes: [] });
  else await end(run, { state: ApplyState.FAILED, failure: stored, isOnProbation: false }, notes);
}

async function goBack(run: Run): Promise<void> {
  const { journal, view, ports } = run;
  const record = journal.record();
  const lineage = lineageOf(record);
  const { items, notes } = chooseWayBack(view(), journal.earlier(), lineage);
  const course: Course = { header: headerOfReturn(record.header), items, isGoingBack: true, notes: new Set(notes) };
  let failure: Failure | undefined;
  // What the trash has may need a port or a volume that only the deletion of its successor frees.
  for (let attempts = findLost(view(), items).length > 0 ? 2 : 1; attempts > 0; attempts--) {
    course.notes = new Set(notes);
    course.isIncomplete = false;
    if (attempts === 1 && findLost(view(), items).length > 0) await awaitDeletions(run);
    for (const step of stepsBeforeReturn(view(), record, findLost(view(), items), ports))
      await journal.write([step], new Set());
    const outcome = await converge(run, course);
    failure =
      outcome.kind === "fail" ? outcome.failure : outcome.prunes ? await prune(run, course, () => true) : undefined;
  }
  if (failure === undefined && course.isIncomplete !== true)
    return end(run, { state: ApplyState.WENT_BACK }, course.notes);
  // It keeps its earlier settings, so that an undo can do the rest.
  const summary = `It has not gone back completely${failure === undefined ? "" : `: ${failure.message}`}.`;
  await end(run, { state: ApplyState.FAILED }, [summary, ...course.notes]);
}

/** An earlier leader may have begun them, so the plan does not have them. */
async function awaitDeletions({ journal, view, clock, signal }: Run): Promise<void> {
  const vms = journal.record().apply.projects.flatMap((project) => [...view().vmsByName(project)]);
  const lineage = lineageOf(journal.record());
  const leaving = vms.filter((vm) =>
    vm.intent.owner === undefined
      ? isBeingDeleted(vm.intent) && lineage.includes(vm.intent.operations[0])
      : ownerOf(view(), vm) === undefined,
  );
  const intervalMs = intervalMsOf(leaving.length);
  const isLeft = (): boolean => leaving.some(({ intent }) => view().intents.has(intent.id));
  for (let waitedMs = 0; isLeft() && waitedMs < STALL_LIMIT_MS; waitedMs += intervalMs)
    await clock.delay(intervalMs, signal);
}

async function end({ journal, view, clock }: Run, changes: Partial<Apply>, notes: Iterable<string>): Promise<void> {
  const record = journal.record();
  const jobRuns = describeRuns(view(), record);
  const apply = withNotes(
    { ...record.apply, ...changes, jobRuns, progress: "", remainingCount: 0, endTime: timeToMessage(clock.now()) },
    notes,
  );
  // The declarations may contain secrets. Only the pruning of images after the probation needs them.
  const declared = apply.isOnProbation && record.header.prune ? [] : [deleteList(apply.id, "declared")];
  if (apply.state !== ApplyState.WENT_BACK) return journal.save({ ...record, apply }, ...declared);
  await journal.save(
    { ...record, apply, earlierCount: 0, keptImages: [] },
    ...declared,
    deleteList(firstIdOf(record), "earlier"),
  );
}
